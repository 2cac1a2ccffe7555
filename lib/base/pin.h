/*
 * pin.h - keeps a plugin that contains this library loaded while its code can still run. Nothing
 * needs a pin in a program or in libevbus.so, which are never unloaded. Any thread.
 */
#ifndef EVB_PIN_H
#define EVB_PIN_H

/* The plugin's destructors have begun to run, and no pin can keep it loaded. */
bool evb_pin_is_too_late(void);
/* Waits for the loader's lock, unless another pin exists. */
void evb_pin_take(void);
/* Releases a pin when the calling thread has ended. Waits for the loader's lock. */
void evb_pin_release_at_thread_exit(void);
/* A constructor holds the loader's lock. If the caller is one, this keeps a pin until it returns,
 * so that it can wait for threads that call evb_pin_take(). */
void evb_pin_while_loading(void);

#endif
