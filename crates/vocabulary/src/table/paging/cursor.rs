//! The text of a cursor, which a client sends back.
//!
//! It is [encrypted](CursorCipher), and has the hash of its list, one byte for the order of nulls, and the values. A
//! value is a byte with its type, and then 8 bytes of a number, or 4 bytes of a length and the content.

#[cfg(test)]
mod fuzz;

use crate::{CursorCipher, SqlValue};

const NULL: u8 = 0;
const INTEGER: u8 = 1;
const REAL: u8 = 2;
const TEXT: u8 = 3;
const BLOB: u8 = 4;

/// The place after which a page begins.
#[derive(Debug, PartialEq)]
pub(super) struct Cursor {
    /// True if the database sorts null after all values.
    pub(super) sorts_null_last: bool,
    /// The sort values of the last row of the previous page.
    pub(super) values: Vec<SqlValue>,
}

impl Cursor {
    pub(super) fn encode(&self, cipher: &CursorCipher, list_hash: u64) -> String {
        let mut bytes = list_hash.to_be_bytes().to_vec();
        bytes.push(u8::from(self.sorts_null_last));
        for value in &self.values {
            write_value(&mut bytes, value);
        }
        cipher.encrypt(bytes)
    }

    /// None unless `text` is a cursor of this list, with `len` values.
    pub(super) fn decode(
        text: &str,
        cipher: &CursorCipher,
        list_hash: u64,
        len: usize,
    ) -> Option<Self> {
        let bytes = cipher.decrypt(text)?;
        let mut rest = bytes.as_slice();
        if take::<8>(&mut rest)? != list_hash.to_be_bytes() {
            return None;
        }
        let sorts_null_last = take::<1>(&mut rest)? == [1];
        let values = (0..len).map(|_| read_value(&mut rest)).collect::<Option<_>>()?;
        rest.is_empty().then_some(Self { sorts_null_last, values })
    }
}

fn write_value(bytes: &mut Vec<u8>, value: &SqlValue) {
    match value {
        SqlValue::Null => bytes.push(NULL),
        SqlValue::Bool(flag) => write_value(bytes, &SqlValue::Integer((*flag).into())),
        SqlValue::Integer(number) => {
            bytes.push(INTEGER);
            bytes.extend(number.to_be_bytes());
        }
        SqlValue::Real(number) => {
            bytes.push(REAL);
            bytes.extend(number.to_be_bytes());
        }
        SqlValue::Text(text) => write_content(bytes, TEXT, text.as_bytes()),
        SqlValue::Blob(content) => write_content(bytes, BLOB, content),
        SqlValue::Uuid(id) => write_content(bytes, TEXT, id.to_string().as_bytes()),
        SqlValue::Timestamp(time) => write_content(bytes, TEXT, time.to_string().as_bytes()),
        SqlValue::List(_) => {
            write_content(bytes, TEXT, value.to_json().unwrap_or_default().as_bytes());
        }
    }
}

fn write_content(bytes: &mut Vec<u8>, kind: u8, content: &[u8]) {
    bytes.push(kind);
    // A whole result has at most 16 MiB.
    bytes.extend((content.len() as u32).to_be_bytes());
    bytes.extend(content);
}

fn read_value(rest: &mut &[u8]) -> Option<SqlValue> {
    match take::<1>(rest)? {
        [NULL] => Some(SqlValue::Null),
        [INTEGER] => Some(SqlValue::Integer(i64::from_be_bytes(take(rest)?))),
        [REAL] => Some(SqlValue::Real(f64::from_be_bytes(take(rest)?))),
        [TEXT] => String::from_utf8(read_content(rest)?).ok().map(SqlValue::Text),
        [BLOB] => read_content(rest).map(SqlValue::Blob),
        _ => None,
    }
}

fn read_content(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let len = u32::from_be_bytes(take(rest)?);
    rest.split_off(..len as usize).map(<[u8]>::to_vec)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}
