package evbus

import "time"

// ForgetWarnings lets each warning about an argument be logged again.
func ForgetWarnings() {
	loggedWarnings.Range(func(message, _ any) bool {
		loggedWarnings.Delete(message)
		return true
	})
}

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
