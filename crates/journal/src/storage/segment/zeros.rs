/// True if all `bytes` are zero, as in the unwritten part of a file.
///
/// Each start checks megabytes. Slices are compared by `memcmp`, whereas a loop that ends early is not vectorized.
#[doc(hidden)]
pub fn is_zeroed(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; _];
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bit_is_found_at_any_place() {
        for len in [0, 1, 4095, 4096, 4097, 10_000] {
            let mut bytes = vec![0; len];
            assert!(is_zeroed(&bytes));
            for at in 0..len {
                bytes[at] = 1;
                assert!(!is_zeroed(&bytes), "{at} of {len}");
                bytes[at] = 0;
            }
        }
    }
}
