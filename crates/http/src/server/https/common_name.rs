//! Reads the common name in the subject of a certificate (RFC 5280, 4.1.2.6), which webpki does not.

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const OBJECT_IDENTIFIER: u8 = 0x06;

/// UTF8String, PrintableString and IA5String.
const TEXTS: [u8; 3] = [0x0c, 0x13, 0x16];

/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// `subject` is DER without its outer sequence. None if it is malformed, or has no or several common names.
pub(super) fn common_name(mut subject: &[u8]) -> Option<&str> {
    let mut found = None;
    while !subject.is_empty() {
        let mut attributes = take(&mut subject, &[SET])?;
        while !attributes.is_empty() {
            let mut attribute = take(&mut attributes, &[SEQUENCE])?;
            if take(&mut attribute, &[OBJECT_IDENTIFIER])? == COMMON_NAME
                && found.replace(take(&mut attribute, &TEXTS)?).is_some()
            {
                return None;
            }
        }
    }
    str::from_utf8(found?).ok()
}

/// Removes the first value from `der` and returns its content, if it has one of `tags`.
fn take<'d>(der: &mut &'d [u8], tags: &[u8]) -> Option<&'d [u8]> {
    let (tag, length, rest) = match **der {
        [tag, length @ 0..=0x7f, ref rest @ ..] | [tag, 0x81, length, ref rest @ ..] => {
            (tag, u16::from(length), rest)
        }
        [tag, 0x82, high, low, ref rest @ ..] => (tag, u16::from_be_bytes([high, low]), rest),
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length.into())?;
    *der = rest;
    tags.contains(&tag).then_some(content)
}
