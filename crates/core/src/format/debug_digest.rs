//! Compares states by their `Debug` output, which shows what serde skips or converts.

use std::any::Any;
use std::fmt::{self, Debug, Write};
use std::marker::PhantomData;

use serde::Serialize;

use super::value_hash::value_hash;

/// Hashes the `Debug` output of a state, apart from the order of its words, which varies for a `HashMap`.
pub type DebugDigest = fn(&dyn Any) -> u64;

/// Gives generated code the [`DebugDigest`] of `T`, if `T` has one: an inherent constant hides that of [`NotDebug`].
#[doc(hidden)]
#[derive(Debug)]
pub struct DebugOf<T>(PhantomData<T>);

impl<T: Debug + 'static> DebugOf<T> {
    pub const DIGEST: Option<DebugDigest> = Some(|state| digest(&state.downcast_ref::<T>()));
}

#[doc(hidden)]
pub trait NotDebug {
    const DIGEST: Option<DebugDigest> = None;
}

impl<T> NotDebug for DebugOf<T> {}

/// Writes `shown` as the `Debug` output of a redacted `value`. A [`DebugDigest`] gets a hash of the value too, since it
/// would otherwise miss that serde skips the field.
#[doc(hidden)]
pub fn debug_redacted(
    shown: &str,
    value: &impl Serialize,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    f.write_str(shown)?;
    if f.fill() == '§' {
        write!(f, "{:?}", value_hash(value))?;
    }
    Ok(())
}

fn digest(state: &dyn Debug) -> u64 {
    let mut words = Words::default();
    // Without a width, the fill changes no output. A derived `Debug` passes it on to `debug_redacted`.
    // An impl that fails has written the same part for equal states.
    let _ = write!(words, "{state:§<?} ");
    words.sum
}

#[derive(Default)]
struct Words {
    sum: u64,
    /// The hash of the unfinished word.
    word: u64,
}

impl Write for Words {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            if matches!(byte, b' ' | b',' | b'{' | b'}' | b'[' | b']' | b'(' | b')') {
                self.sum = self.sum.wrapping_add(std::mem::take(&mut self.word));
            } else {
                let mixed = (self.word ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                self.word = mixed ^ (mixed >> 29);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn values_count_and_the_order_of_a_map_does_not() {
        let map = |last: u32| (0..100).chain([last]).zip(0..).collect::<HashMap<u32, u32>>();
        assert_eq!(digest(&map(100)), digest(&map(100)));
        assert_ne!(digest(&map(100)), digest(&map(101)));
        assert_ne!(digest(&[1, 4]), digest(&[2, 3]));
    }

    #[test]
    fn only_a_type_with_debug_has_a_digest() {
        struct Opaque;
        assert!(DebugOf::<u8>::DIGEST.is_some() && DebugOf::<Opaque>::DIGEST.is_none());
    }
}
