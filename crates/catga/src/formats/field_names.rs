//! Recognizes the names of fields that are encoded in their declared order, which saves decoding them as text.

/// The fields that a struct has yet to read.
#[derive(Default)]
pub(super) struct FieldNames<'de> {
    pub(super) names: &'static [&'static str],
    /// Begins with the next name. Empty once only the decoder knows where that is.
    pub(super) bytes: &'de [u8],
}

impl<'de> FieldNames<'de> {
    /// If the expected name follows: that name, the bytes from its value on, and the later fields.
    #[inline]
    pub(super) fn split_first(&self) -> Option<(&'static str, &'de [u8], Self)> {
        let (name, names) = self.names.split_first()?;
        let [marker @ 0xa0..=0xbf, rest @ ..] = self.bytes else { return None };
        let (text, value) = rest.split_at_checked(usize::from(marker & 0x1f))?;
        let bytes = after_simple_value(value).unwrap_or_default();
        (text == name.as_bytes()).then_some((name, value, Self { names, bytes }))
    }
}

/// Skips nil, a boolean, a number, or up to 255 bytes of text or binary data.
#[inline]
fn after_simple_value(bytes: &[u8]) -> Option<&[u8]> {
    let length = match *bytes {
        [0x00..=0x7f | 0xc0 | 0xc2 | 0xc3 | 0xe0..=0xff, ..] => 1,
        [marker @ 0xa0..=0xbf, ..] => 1 + usize::from(marker & 0x1f),
        [0xc4 | 0xd9, length, ..] => 2 + usize::from(length),
        // The two lowest bits give the width of a float or an integer.
        [marker @ 0xca..=0xd3, ..] => 1 + (1 << (marker & 3)),
        _ => return None,
    };
    bytes.get(length..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_where_rmpv_says() {
        let mut simple = 0;
        for marker in 0..=u8::MAX {
            let bytes = [&[marker][..], &[7; 40]].concat();
            let Some(after) = after_simple_value(&bytes) else { continue };
            let mut rest = &bytes[..];
            rmpv::decode::read_value(&mut rest).expect("a value");
            assert_eq!(after, rest, "{marker:x}");
            simple += 1;
        }
        assert_eq!(simple, 207);
    }

    #[test]
    fn only_the_next_name_is_recognized() {
        let fields = |bytes| FieldNames { names: &["id", "by"], bytes };
        let (name, value, later) = fields(b"\xa2id\x07\xa2by\x90").split_first().expect("known");
        assert_eq!((name, value[0]), ("id", 7));
        assert!(
            later.split_first().is_some_and(|(name, _, it)| name == "by" && it.bytes.is_empty())
        );
        for other in [&b"\xa2by\x07"[..], b"\xa3ids\x07", b"\xa1id", b"\xa2i", b""] {
            assert!(fields(other).split_first().is_none());
        }
    }
}
