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
    let mut buffer = Buffer::take();
    F::encode(value, &mut buffer.0)?;
    Ok(Bytes::copy_from_slice(&buffer.0))
}

/// An empty buffer that is reused. Taken from the thread until it is dropped, so that a nested call gets another.
pub(crate) struct Buffer(pub(crate) Vec<u8>);

impl Buffer {
    #[inline]
    pub(crate) fn take() -> Self {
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
