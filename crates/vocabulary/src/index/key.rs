//! Encodes the values of an index so that their bytes compare as the values do.
//!
//! No encoding is the beginning of another one of its kind, so the parts of a tuple simply follow each other. And no
//! encoding begins with the byte [`AFTER_ALL_KEYS`].

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128;

use crate::Timestamp;

/// Appended to some bytes, this byte gives a key that is greater than all keys which begin with those bytes.
pub const AFTER_ALL_KEYS: u8 = 0xff;

/// An index keeps this many bytes of a text, and a hash of a longer one.
pub const TEXT_BYTES_MAX: usize = 256;

/// Ends a text. Each byte of the text is raised by one, which is possible since UTF-8 ends at 0xf4.
const END_OF_TEXT: u8 = 0;

/// Ends the kept bytes of a long text. The hash follows.
const END_OF_LONG_TEXT: u8 = 0xfe;

/// The first byte of the integer 0. An integer of n bytes begins with this plus n, or minus n + 1 if it is negative.
const ZERO: u8 = 0x80;

/// Begins a value whose own first byte might be [`AFTER_ALL_KEYS`].
const LEAD: u8 = 1;

/// A value by which an index orders its entries: text, a number, `bool`, `Uuid`, `Timestamp` or `Duration`.
///
/// `#[derive(Id)]` implements it for a newtype, and `#[derive(IndexKey)]` for an enum without fields or a struct.
///
/// # Example
/// ```
/// use catga::IndexKey;
///
/// /// An index lists `Low` first, as a derived `Ord` would.
/// #[derive(IndexKey, Clone, Copy)]
/// enum Priority { Low, Normal, Urgent }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a value of an index",
    note = "use text, a number, `bool`, `Uuid` or `Timestamp`, or put `#[derive(catga::IndexKey)]` on your enum or struct",
    note = "select a tuple part by part: `.is(first).is(second)`",
    note = "personal data cannot be indexed: use a `BlindIndex`"
)]
pub trait IndexKey {
    /// Values of one kind can stand for each other, such as `&str` and `String`, or `u8` and `i64`.
    type Kind;

    /// Appends the encoded value.
    #[doc(hidden)]
    fn encode_key(&self, key: &mut Vec<u8>);

    /// Appends a text that changes if the encoding does, as when an enum gets another order. The index is then rebuilt.
    #[doc(hidden)]
    fn describe(description: &mut String);
}

/// The [kind](IndexKey::Kind) of all texts. They are ordered by their bytes in UTF-8, so `Z` is before `a`.
#[derive(Debug)]
pub enum Text {}

/// The [kind](IndexKey::Kind) of all integers.
#[derive(Debug)]
pub enum Integer {}

/// Appends the bytes with which the encoding of each text begins that begins with `text`.
pub fn text_prefix(text: &str, key: &mut Vec<u8>) {
    key.extend(text.bytes().take(TEXT_BYTES_MAX).map(|byte| byte + 1));
}

fn encode_text(text: &str, key: &mut Vec<u8>) {
    text_prefix(text, key);
    if text.len() <= TEXT_BYTES_MAX {
        key.push(END_OF_TEXT);
    } else {
        key.push(END_OF_LONG_TEXT);
        key.extend(xxh3_128(text.as_bytes()).to_be_bytes());
    }
}

fn encode_unsigned(number: u128, key: &mut Vec<u8>) {
    let zeros = (number.leading_zeros() / 8) as u8;
    key.push(ZERO + (16 - zeros));
    key.extend(&number.to_be_bytes()[zeros.into()..]);
}

fn encode_signed(number: i128, key: &mut Vec<u8>) {
    if number >= 0 {
        return encode_unsigned(number.unsigned_abs(), key);
    }
    let ones = (number.leading_ones() / 8) as u8;
    key.push(ZERO - 1 - (16 - ones));
    key.extend(&number.to_be_bytes()[ones.into()..]);
}

/// Decodes the integer with which `key` begins; none if it begins with no `i128`.
pub fn decode_integer(key: &[u8]) -> Option<i128> {
    let (&first, rest) = key.split_first()?;
    let is_negative = first < ZERO;
    let length = usize::from(if is_negative { ZERO - 1 - first } else { first - ZERO });
    let mut bytes = [if is_negative { 0xff } else { 0 }; 16];
    bytes[16_usize.checked_sub(length)?..].copy_from_slice(rest.get(..length)?);
    Some(i128::from_be_bytes(bytes)).filter(|number| number.is_negative() == is_negative)
}

/// Both zeros are equal, and NaN is after all numbers.
fn encode_float(number: f64, key: &mut Vec<u8>) {
    const SIGN: u64 = 1 << 63;
    // Adding zero turns -0.0 into 0.0.
    let bits = (number + 0.0).to_bits();
    let ordered = if number.is_nan() {
        u64::MAX
    } else if bits & SIGN == 0 {
        bits | SIGN
    } else {
        !bits
    };
    encode_fixed(&ordered.to_be_bytes(), key);
}

fn encode_fixed(bytes: &[u8], key: &mut Vec<u8>) {
    key.push(LEAD);
    key.extend(bytes);
}

/// Implements [`IndexKey`] for each of the types, which have one kind and one encoding.
macro_rules! keys {
    ($($type:ty),* => $kind:ty, |$value:ident, $key:ident| $encode:expr) => {$(
        impl IndexKey for $type {
            type Kind = $kind;

            fn encode_key(&self, $key: &mut Vec<u8>) {
                let $value = self;
                $encode;
            }

            fn describe(description: &mut String) {
                description.push_str(concat!(stringify!($kind), ";"));
            }
        }
    )*};
}

keys!(str, String, Cow<'_, str> => Text, |text, key| encode_text(text, key));
keys!(char => Text, |character, key| encode_text(character.encode_utf8(&mut [0; 4]), key));
keys!(u8, u16, u32, u64 => Integer, |number, key| encode_unsigned((*number).into(), key));
keys!(i8, i16, i32, i64 => Integer, |number, key| encode_signed((*number).into(), key));
keys!(u128 => Integer, |number, key| encode_unsigned(*number, key));
keys!(i128 => Integer, |number, key| encode_signed(*number, key));
keys!(usize => Integer, |number, key| encode_unsigned(*number as u128, key));
keys!(isize => Integer, |number, key| encode_signed(*number as i128, key));
// The two kinds differ, since the `f64` 4.7 would not find the `f32` 4.7.
keys!(f32 => f32, |number, key| encode_float((*number).into(), key));
keys!(f64 => f64, |number, key| encode_float(*number, key));
keys!(bool => bool, |flag, key| key.push((*flag).into()));
keys!(Uuid => Uuid, |id, key| encode_fixed(id.as_bytes(), key));
keys!(Timestamp => Timestamp, |time, key| encode_unsigned(time.as_millis().into(), key));
keys!(Duration => Duration, |time, key| encode_unsigned(time.as_nanos(), key));

macro_rules! pointers_to_keys {
    ($($pointer:ty),*) => {$(
        #[diagnostic::do_not_recommend]
        impl<K: IndexKey + ?Sized> IndexKey for $pointer {
            type Kind = K::Kind;

            fn encode_key(&self, key: &mut Vec<u8>) {
                K::encode_key(self, key);
            }

            fn describe(description: &mut String) {
                K::describe(description);
            }
        }
    )*};
}

pointers_to_keys!(&K, Box<K>, Arc<K>);

/// Orders one part of a tuple in the other direction, as in `(Reverse(priority), due)`.
#[diagnostic::do_not_recommend]
impl<K: IndexKey> IndexKey for Reverse<K> {
    type Kind = Reverse<K::Kind>;

    fn encode_key(&self, key: &mut Vec<u8>) {
        key.push(LEAD);
        let start = key.len();
        self.0.encode_key(key);
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }

    fn describe(description: &mut String) {
        description.push('-');
        K::describe(description);
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn encoded(value: &impl IndexKey) -> Vec<u8> {
        let mut key = Vec::new();
        value.encode_key(&mut key);
        key
    }

    fn assert_ascending<K: IndexKey + Debug>(values: &[K]) {
        for (number, lesser) in values.iter().enumerate() {
            assert_ne!(encoded(lesser)[0], AFTER_ALL_KEYS, "{lesser:?}");
            for greater in &values[number + 1..] {
                assert!(encoded(lesser) < encoded(greater), "{lesser:?} < {greater:?}");
                assert!(!encoded(greater).starts_with(&encoded(lesser)), "{lesser:?}, {greater:?}");
            }
        }
    }

    #[test]
    fn encodings_keep_the_order_and_none_begins_another() {
        let powers = (0..127).map(|power| 1_i128 << power);
        let mut integers: Vec<_> = powers.flat_map(|at| [at - 1, at, -at, -at - 1]).collect();
        integers.extend([i128::MIN, i128::MAX]);
        integers.sort_unstable();
        integers.dedup();
        assert_ascending(&integers);
        for integer in integers {
            assert_eq!(decode_integer(&encoded(&integer)), Some(integer));
        }
        assert_eq!(decode_integer(&encoded(&u128::MAX)), None);
        assert_ascending(&[0, 255, 256, u128::MAX]);
        assert_ascending(&[
            f64::NEG_INFINITY,
            -2.5,
            -1e-300,
            0.0,
            1e-300,
            f64::INFINITY,
            -f64::NAN,
        ]);
        assert_ascending(&["", "\0", "\0\0", "Z", "a", "a\0", "ab", "é", "\u{10ffff}"]);
        assert_ascending(&[Uuid::nil(), Uuid::from_u128(1 << 64), Uuid::max()]);
        assert_ascending(&[false, true]);
        assert_ascending(&["b", "ab", "a", ""].map(Reverse));
        assert_ascending(&[256, 255, 0, -1].map(Reverse));
    }

    #[test]
    fn values_of_one_kind_are_equal_in_any_type() {
        assert_eq!(encoded(&7_u8), encoded(&7_i64));
        assert_eq!(encoded(&-0.0_f64), encoded(&0.0_f64));
        assert_eq!(encoded(&'é'), encoded(&Arc::<str>::from("é")));
    }

    #[test]
    fn a_long_text_is_short_in_an_index_and_still_differs_from_others() {
        let kept = "a".repeat(TEXT_BYTES_MAX);
        let long = kept.repeat(1000);
        assert_eq!(encoded(&long).len(), TEXT_BYTES_MAX + 17);
        assert_ne!(encoded(&long), encoded(&format!("{long}b")));
        assert_ascending(&[&*kept, &long, "b"]);
    }
}
