#![allow(unsafe_code, reason = "std has no stable conversion of ASCII to text")]

/// `bytes` as text; none unless they are UTF-8. Faster than `from_utf8` for short ASCII, such as the names of fields.
#[doc(hidden)]
#[inline]
pub fn utf8_text(bytes: &[u8]) -> Option<&str> {
    if bytes.is_ascii() {
        // SAFETY: ASCII is valid UTF-8.
        return Some(unsafe { str::from_utf8_unchecked(bytes) });
    }
    str::from_utf8(bytes).ok()
}
