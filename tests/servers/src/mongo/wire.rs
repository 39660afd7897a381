//! Enough of MongoDB's protocol to form a replica set. Its package has no shell, and its driver takes minutes to build.
//!
//! See <https://www.mongodb.com/docs/manual/reference/mongodb-wire-protocol/> and <https://bsonspec.org/spec.html>.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

const OP_MSG: i32 = 2013;

/// The types of BSON.
const DOUBLE: u8 = 1;
const STRING: u8 = 2;
const DOCUMENT: u8 = 3;
const ARRAY: u8 = 4;
const BOOLEAN: u8 = 8;
const INT64: u8 = 18;

/// The bytes of an answer.
#[derive(Debug)]
pub(super) struct Answer(Vec<u8>);

impl Answer {
    pub(super) fn is_true(&self, field: &str) -> bool {
        self.has(BOOLEAN, field, &[1])
    }

    fn has(&self, kind: u8, field: &str, value: &[u8]) -> bool {
        let element = element(kind, field, value);
        self.0.windows(element.len()).any(|bytes| bytes == element)
    }
}

/// Runs `command` in the database `admin` of the server at `address`.
pub(super) fn run(address: &str, command: &str, argument: &Value) -> Result<Answer> {
    let body = document([(command, argument), ("$db", &json!("admin"))])?;
    // The length, the id, the id of a request, the operation, the flags, and the kind of the only section.
    let header = [i32::try_from(21 + body.len())?, 1, 0, OP_MSG, 0].map(i32::to_le_bytes);
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(&[header.as_flattened(), &[0], &body].concat())?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut answer = Answer(vec![0; (u32::from_le_bytes(length) as usize).saturating_sub(4)]);
    stream.read_exact(&mut answer.0)?;
    ensure!(
        answer.has(DOUBLE, "ok", &1_f64.to_le_bytes()),
        "MongoDB refuses {command}: {}",
        answer.0.escape_ascii()
    );
    Ok(answer)
}

fn document<'a>(fields: impl IntoIterator<Item = (impl AsRef<str>, &'a Value)>) -> Result<Vec<u8>> {
    let mut elements = Vec::new();
    for (name, value) in fields {
        let (kind, bytes) = match value {
            Value::Number(number) => {
                (INT64, number.as_i64().context("no integer")?.to_le_bytes().to_vec())
            }
            Value::String(text) => (STRING, framed(text.as_bytes(), 1)?),
            Value::Object(fields) => (DOCUMENT, document(fields)?),
            Value::Array(items) => {
                let names = (0..items.len()).map(|index| index.to_string());
                (ARRAY, document(Vec::from_iter(names.zip(items)))?)
            }
            Value::Null | Value::Bool(_) => bail!("cannot send {value}"),
        };
        elements.extend(element(kind, name.as_ref(), &bytes));
    }
    framed(&elements, 5)
}

fn element(kind: u8, name: &str, value: &[u8]) -> Vec<u8> {
    [&[kind], name.as_bytes(), &[0], value].concat()
}

/// Puts `bytes` between their length and a zero. The length counts `extra` bytes of this frame.
fn framed(bytes: &[u8], extra: usize) -> Result<Vec<u8>> {
    Ok([&i32::try_from(bytes.len() + extra)?.to_le_bytes()[..], bytes, &[0]].concat())
}
