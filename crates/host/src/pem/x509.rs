//! Finds the fields of a certificate (RFC 5280, 4.1) that rustls does not show, also in version 1.
//!
//! It only splits values, and verifies nothing. The tests compare it with x509-parser, whose fifteen crates would
//! lengthen the first build of each program.
//!
//! This module is for the crates of Catga. It is no part of the interface for programs.

#[cfg(test)]
mod tests;

use jiff::civil::date;
use jiff::fmt::temporal::Pieces;

/// The tags of ASN.1 types in DER.
#[allow(missing_docs, reason = "each has the name of its type")]
pub mod tag {
    pub const INTEGER: u8 = 0x02;
    pub const BIT_STRING: u8 = 0x03;
    pub const OID: u8 = 0x06;
    pub const UTF8_STRING: u8 = 0x0c;
    pub const NUMERIC_STRING: u8 = 0x12;
    pub const PRINTABLE_STRING: u8 = 0x13;
    pub const IA5_STRING: u8 = 0x16;
    pub const UTC_TIME: u8 = 0x17;
    pub const GENERALIZED_TIME: u8 = 0x18;
    pub const SEQUENCE: u8 = 0x30;
    pub const SET: u8 = 0x31;
    pub const VERSION: u8 = 0xa0;
    pub const EXTENSIONS: u8 = 0xa3;
}

/// The content of the OID 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// A value in DER.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// Its [type](tag).
    pub tag: u8,
    /// What follows the tag and the length. rustls keeps names and keys so.
    pub content: &'a [u8],
    /// All its bytes.
    pub der: &'a [u8],
}

/// The fields of a certificate.
#[derive(Debug)]
#[cfg_attr(not(feature = "tls-client"), allow(dead_code, reason = "the client reads the fields"))]
pub struct Certificate<'a> {
    /// True if it has version 1 and no extensions.
    pub(crate) is_version_1: bool,
    pub(crate) issuer: Value<'a>,
    /// The first and the last second, since 1970.
    pub(crate) validity: [i64; 2],
    pub(crate) subject: Value<'a>,
    /// The `SubjectPublicKeyInfo`.
    pub(crate) key: Value<'a>,
    pub(crate) signed: Value<'a>,
    pub(crate) algorithm: Value<'a>,
    pub(crate) signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// None unless `der` is one certificate.
    pub fn read(der: &'a [u8]) -> Option<Self> {
        let [whole] = Value::split(der)?[..] else { return None };
        let [signed, algorithm, signature, ..] = whole.items(tag::SEQUENCE)?[..] else {
            return None;
        };
        let mut fields = signed.items(tag::SEQUENCE)?;
        let version = (fields.first()?.tag == tag::VERSION).then(|| fields.remove(0).content);
        let [_serial, _, issuer, validity, subject, key, ..] = fields[..] else { return None };
        let [from, until, ..] = validity.items(tag::SEQUENCE)?[..] else { return None };
        let is_version_1 = matches!(version, None | Some([tag::INTEGER, 1, 0]))
            && fields
                .iter()
                .all(|it| it.tag != tag::EXTENSIONS || it.content == [tag::SEQUENCE, 0]);
        let (validity, signature) = ([from.seconds()?, until.seconds()?], signature.bits()?);
        Some(Self { is_version_1, issuer, validity, subject, key, signed, algorithm, signature })
    }

    /// The common names of the subject. None if the subject is damaged.
    pub fn common_names(&self) -> Option<Vec<Value<'a>>> {
        let mut names = Vec::new();
        for part in self.subject.items(tag::SEQUENCE)? {
            for pair in part.items(tag::SET)? {
                let [kind, value, ..] = pair.items(tag::SEQUENCE)?[..] else { return None };
                if kind.tag == tag::OID && kind.content == COMMON_NAME {
                    names.push(value);
                }
            }
        }
        Some(names)
    }
}

impl<'a> Value<'a> {
    /// Splits `bytes` into consecutive values (X.690, 8.1). None if one is incomplete.
    pub fn split(mut bytes: &'a [u8]) -> Option<Vec<Self>> {
        let mut values = Vec::new();
        while !bytes.is_empty() {
            let (&[tag, first], rest) = bytes.split_first_chunk::<2>()?;
            let (length, rest) = match usize::from(first) {
                // No certificate has a tag of several bytes, or an indefinite length.
                _ if tag & 0x1f == 0x1f || first == 0x80 => return None,
                short @ ..0x80 => (short, rest),
                long => {
                    let (digits, rest) = rest.split_at_checked(long - 0x80)?;
                    let add = |sum: usize, it: &u8| Some(sum.checked_mul(256)? | usize::from(*it));
                    (digits.iter().try_fold(0, add)?, rest)
                }
            };
            let (content, rest) = rest.split_at_checked(length)?;
            values.push(Self { tag, content, der: &bytes[..bytes.len() - rest.len()] });
            bytes = rest;
        }
        Some(values)
    }

    /// The values within this one, if it has `tag`.
    pub fn items(self, tag: u8) -> Option<Vec<Self>> {
        if self.tag == tag { Self::split(self.content) } else { None }
    }

    /// The bytes of a bit string, which follow the number of its unused bits.
    pub(crate) fn bits(self) -> Option<&'a [u8]> {
        self.content.get(1..).filter(|_| self.tag == tag::BIT_STRING)
    }

    /// Not a `Timestamp`, which ends a day before the 9999-12-31 of a certificate that never expires.
    fn seconds(self) -> Option<i64> {
        let text = str::from_utf8(self.content).ok()?;
        let century = match self.tag {
            tag::UTC_TIME if text < "50" => "20",
            tag::UTC_TIME => "19",
            tag::GENERALIZED_TIME => "",
            _ => return None,
        };
        let (day, time) = text.split_at_checked(8 - century.len())?;
        let iso = format!("{century}{day}T{time}");
        let pieces = Pieces::parse(&iso).ok()?;
        let local = pieces.date().to_datetime(pieces.time()?);
        let offset = i64::from(pieces.to_numeric_offset()?.seconds());
        Some(local.duration_since(date(1970, 1, 1).at(0, 0, 0, 0)).as_secs() - offset)
    }
}
