//! Errors, and what the other files need to call C.
use evbus_sys as sys;
use std::ffi::{CStr, CString};
use std::fmt;
use std::os::raw::{c_char, c_int};
use std::ptr::NonNull;
use std::time::Duration;

pub type Result<T> = std::result::Result<T, Error>;

/// Why a call failed: a code and the library's sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    code: i32,
    text: String,
}

impl Error {
    /// One of the `EVBUS_E*` codes in [`sys`].
    pub fn code(&self) -> i32 {
        self.code
    }

    fn last(code: c_int) -> Error {
        // SAFETY: the text is valid until this thread's next call.
        let text = unsafe { CStr::from_ptr(sys::evbus_last_error()) };
        let text = text.to_string_lossy().into_owned();
        Error { code, text: if code == sys::EVBUS_EREMOTE { text } else { with_rust_names(text) } }
    }
}

/// Makes a message of the library name the functions of this crate.
fn with_rust_names(text: String) -> String {
    let text = [
        ("evbus_free()", "drop the bus"),
        ("its _async form", "another thread"),
        ("evbus_request_async(), or ", ""),
        ("evbus_request()", "request()"),
        ("evbus_health_json()", "health_json()"),
        ("evbus_reply_error:", "refuse:"),
    ]
    .iter()
    .fold(text, |text, (in_c, here)| text.replace(in_c, here));
    let prefixes = ["evbus_event_", "evbus_sub_", "evbus_queue_", "evbus_"];
    prefixes.iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(&text).to_owned()
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

/// The result of a C function, if it is not an error.
pub(crate) fn check(result: c_int) -> Result<c_int> {
    if result < 0 {
        Err(Error::last(result))
    } else {
        Ok(result)
    }
}

/// The handle or text that a C function has returned, if it is not NULL.
pub(crate) fn made<T>(handle: *mut T) -> Result<NonNull<T>> {
    NonNull::new(handle).ok_or_else(|| Error::last(unsafe { sys::evbus_last_code() }))
}

/// An argument of a C function.
pub(crate) fn c(text: &str) -> Result<CString> {
    CString::new(text).map_err(|error| Error {
        code: sys::EVBUS_EINVAL,
        text: format!("a text has a NUL at offset {}: only data can", error.nul_position()),
    })
}

/// A timeout in milliseconds, rounded up; -1 for [`Duration::MAX`].
pub(crate) fn ms(timeout: Duration) -> c_int {
    if timeout == Duration::MAX {
        return -1;
    }
    c_int::try_from(long_ms(timeout)).unwrap_or(c_int::MAX)
}

/// The delay of a redelivery in milliseconds, rounded up.
pub(crate) fn delay_ms(delay: Duration) -> Result<c_int> {
    c_int::try_from(long_ms(delay)).map_err(|_| Error {
        code: sys::EVBUS_EINVAL,
        text: "the delay must be at most 24.8 days; for a longer one, publish a delayed event"
            .into(),
    })
}

pub(crate) fn long_ms(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().saturating_add(999_999) / 1_000_000).unwrap_or(i64::MAX)
}

/// A text that lives as long as its owner; all of the library's are UTF-8.
///
/// # Safety
/// `text` is NULL or valid for `'a`.
pub(crate) unsafe fn view<'a>(text: *const c_char) -> Option<&'a str> {
    (!text.is_null()).then(|| CStr::from_ptr(text)).and_then(|text| text.to_str().ok())
}

/// A text that the caller must free.
pub(crate) fn taken(text: *mut c_char) -> Result<String> {
    let text = made(text)?;
    // SAFETY: it is ours until it is freed here.
    unsafe {
        let copy = CStr::from_ptr(text.as_ptr()).to_string_lossy().into_owned();
        sys::evbus_string_free(text.as_ptr());
        Ok(copy)
    }
}
