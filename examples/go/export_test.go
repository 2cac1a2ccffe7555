package evbus

// ForgetWarnings lets each warning about an argument be logged again.
func ForgetWarnings() {
	loggedWarnings.Range(func(message, _ any) bool {
		loggedWarnings.Delete(message)
		return true
	})
}
