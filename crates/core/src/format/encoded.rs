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
    // Taken, so that a nested call gets another buffer.
    let mut buffer = BUFFER.take();
    buffer.clear();
    let written = write(&mut buffer);
    if buffer.capacity() <= BUFFER_MAX {
        BUFFER.set(buffer);
    }
    written
}
