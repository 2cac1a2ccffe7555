package evbus

import "time"

// CloseGivingUpEvents closes the bus without a long wait for unfinished events. Unlike a short CloseWithin, it still
// waits for Redis to take the results.
func (b *Bus) CloseGivingUpEvents() error {
	return b.close(func() error {
		err := b.closeRaw(time.Second)
		for attempt := 1; err != nil && attempt < 30; attempt++ {
			err = b.closeRaw(time.Second)
		}
		return err
	})
}
