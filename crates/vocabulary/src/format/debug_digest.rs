//! Compares states by their `Debug` output, which shows what serde skips or converts.

use std::any::Any;
use std::fmt::{self, Debug, Write};
use std::marker::PhantomData;

use serde::Serialize;

use super::value_hash::value_hash;

/// A comparison keeps this much of each output as text.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Hashes and compares the `Debug` output of states, apart from the order of its words, which varies for a `HashMap`.
#[derive(Clone, Copy, Debug)]
pub struct DebugDigest(fn(&dyn Any) -> Option<&dyn Debug>);

impl DebugDigest {
    /// The hash of the output of `state`.
    pub fn of(self, state: &dyn Any) -> u64 {
        self.output(state).finish()
    }

    /// True if both states have the same hash. Mostly they have the same text, which takes no hashing.
    pub fn are_same(self, one: &dyn Any, other: &dyn Any) -> bool {
        let one = self.output(one);
        let other = self.output(other);
        one == other || one.finish() == other.finish()
    }

    fn output(self, state: &dyn Any) -> Output {
        let mut output = Output { words: Words::default(), text: Vec::with_capacity(512) };
        if let Some(state) = (self.0)(state) {
            // Without a width, the fill changes no output. A derived `Debug` passes it on to `debug_redacted`.
            // An impl that fails has written the same part for equal states.
            let _ = write!(output, "{state:§<?} ");
        }
        output
    }
}

/// Gives generated code the [`DebugDigest`] of `T`, if `T` has one: an inherent constant hides that of [`NotDebug`].
#[doc(hidden)]
#[derive(Debug)]
pub struct DebugOf<T>(PhantomData<T>);

impl<T: Debug + 'static> DebugOf<T> {
    pub const DIGEST: Option<DebugDigest> = Some(DebugDigest(as_debug::<T>));
}

fn as_debug<T: Debug + 'static>(state: &dyn Any) -> Option<&dyn Debug> {
    Some(state.downcast_ref::<T>()?)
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

/// What `Debug` has written: the hashed beginning, and the rest as text.
#[derive(PartialEq)]
struct Output {
    words: Words,
    text: Vec<u8>,
}

impl Output {
    fn finish(mut self) -> u64 {
        self.words.add(&self.text);
        self.words.sum
    }

    #[cold]
    fn hash_with(&mut self, text: &str) {
        self.words.add(&self.text);
        self.words.add(text.as_bytes());
        self.text.clear();
    }
}

impl Write for Output {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.text.len() + text.len() > TEXT_BYTES_MAX {
            self.hash_with(text);
        } else {
            self.text.extend_from_slice(text.as_bytes());
        }
        Ok(())
    }
}

#[derive(Default, PartialEq)]
struct Words {
    sum: u64,
    /// The hash of the unfinished word.
    word: u64,
}

impl Words {
    fn add(&mut self, text: &[u8]) {
        for &byte in text {
            if matches!(byte, b' ' | b',' | b'{' | b'}' | b'[' | b']' | b'(' | b')') {
                self.sum = self.sum.wrapping_add(std::mem::take(&mut self.word));
            } else {
                let mixed = (self.word ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                self.word = mixed ^ (mixed >> 29);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn are_same<T: Debug + 'static>(one: &T, other: &T) -> bool {
        let digest = DebugOf::<T>::DIGEST.expect("it has `Debug`");
        assert_eq!(digest.are_same(one, other), digest.of(one) == digest.of(other));
        digest.are_same(one, other)
    }

    #[test]
    fn values_count_and_the_order_of_a_map_does_not() {
        for len in [100, 10_000] {
            let map = |last: u32| (0..len).chain([last]).zip(0..).collect::<HashMap<u32, u32>>();
            assert!(are_same(&map(len), &map(len)));
            assert!(!are_same(&map(len), &map(len + 1)));
        }
        assert!(!are_same(&[1, 4], &[2, 3]));
    }

    #[test]
    fn the_beginning_of_a_long_output_counts() {
        let state = |first: u8| (first, "a".repeat(2 * TEXT_BYTES_MAX), 7);
        assert!(are_same(&state(1), &state(1)));
        assert!(!are_same(&state(1), &state(2)));
    }

    #[test]
    fn only_a_type_with_debug_has_a_digest() {
        struct Opaque;
        assert!(DebugOf::<u8>::DIGEST.is_some() && DebugOf::<Opaque>::DIGEST.is_none());
    }
}
