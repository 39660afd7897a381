use std::cell::Cell;

use bytes::Bytes;
use serde::Serialize;

use crate::{EncodeError, Format};

/// Larger buffers are freed after use.
const BUFFER_MAX: usize = 64 << 10;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Encodes `value` in the format `F`. The result has no spare capacity, since a journal keeps many of them.
///
/// # Errors
/// When the format cannot express the value.
pub fn encoded<F: Format, T: Serialize + ?Sized>(value: &T) -> Result<Bytes, EncodeError> {
    with_buffer(|buffer| F::encode(value, buffer).map(|()| Bytes::copy_from_slice(buffer)))
}

/// Calls `write` with an empty buffer that is reused.
pub(crate) fn with_buffer<T>(write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    write(&mut Buffer::take().0)
}

/// Taken from the thread until it is dropped, so that a nested call gets another buffer.
struct Buffer(Vec<u8>);

impl Buffer {
    #[inline]
    fn take() -> Self {
        let mut buffer = BUFFER.take();
        buffer.clear();
        Self(buffer)
    }
}

impl Drop for Buffer {
    #[inline]
    fn drop(&mut self) {
        if self.0.capacity() <= BUFFER_MAX {
            BUFFER.set(std::mem::take(&mut self.0));
        }
    }
}
