//! Rows of 64-bit numbers in little-endian order, of which most stored values consist.

use bytes::{Buf, Bytes};

pub(crate) fn put(bytes: &mut Vec<u8>, numbers: &[u64]) {
    for number in numbers {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
}

pub(crate) fn encode(numbers: &[u64]) -> Bytes {
    let mut bytes = Vec::with_capacity(size_of_val(numbers));
    put(&mut bytes, numbers);
    bytes.into()
}

/// Takes `N` numbers from the start of `bytes`, if it has so many.
pub(crate) fn take<const N: usize>(bytes: &mut impl Buf) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = bytes.try_get_u64_le().ok()?;
    }
    Some(numbers)
}
