//! Replaces named statements by the unnamed one, for a pooler that gives each transaction another connection.
//!
//! The driver names what it prepares, also its own lookups of types such as enums, and has no option against that. So
//! its messages are rewritten: each execution parses its statement again, as the unnamed one
//! (<https://www.postgresql.org/docs/current/protocol-flow.html#PROTOCOL-FLOW-EXT-QUERY>).

use std::collections::HashMap;

use bytes::{BufMut, BytesMut};

/// The statements that the driver believes to be prepared.
#[derive(Default)]
pub(super) struct Statements {
    /// The rest of the message `Parse` of each name.
    texts: HashMap<Vec<u8>, Vec<u8>>,
    /// The last name, until the server has described it. The driver never closes a statement that has failed.
    unconfirmed: Option<Vec<u8>>,
}

impl Statements {
    /// Writes what the server gets for a message of the driver.
    pub(super) fn request(&mut self, tag: u8, body: &[u8], out: &mut BytesMut) {
        match (tag, split_name(body)) {
            // Parse. A session prepares one statement at a time.
            (b'P', Some((name, text))) if !name.is_empty() => {
                if let Some(failed) = self.unconfirmed.replace(name.to_vec()) {
                    self.texts.remove(&failed);
                }
                self.texts.insert(name.to_vec(), text.to_vec());
                write(out, b'P', &[b"\0", text]);
            }
            // Describe, which follows its Parse at once, and Close.
            (b'D' | b'C', Some(([b'S', name @ ..], _))) => {
                if tag == b'C' {
                    self.texts.remove(name);
                }
                write(out, tag, &[b"S\0"]);
            }
            // Bind.
            (b'B', Some((portal, rest))) => {
                let known =
                    split_name(rest).and_then(|parts| Some((self.texts.get(parts.0)?, parts.1)));
                let Some((text, values)) = known else { return write(out, tag, &[body]) };
                write(out, b'P', &[b"\0", text]);
                write(out, b'B', &[portal, b"\0\0", values]);
            }
            _ => write(out, tag, &[body]),
        }
    }

    /// Writes what the driver gets for a message of the server. It needs ParseComplete before ParameterDescription, and
    /// would take it for an error before BindComplete.
    pub(super) fn response(&mut self, tag: u8, body: &[u8], out: &mut BytesMut) {
        if tag == b't' {
            self.unconfirmed = None;
            write(out, b'1', &[]);
        }
        if tag != b'1' {
            write(out, tag, &[body]);
        }
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.texts.len()
    }
}

/// Writes a message whose body is `parts`.
pub(super) fn write(out: &mut BytesMut, tag: u8, parts: &[&[u8]]) {
    out.put_u8(tag);
    out.put_u32(parts.iter().map(|part| part.len()).sum::<usize>() as u32 + 4);
    parts.iter().for_each(|part| out.put_slice(part));
}

fn split_name(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = body.iter().position(|byte| *byte == 0)?;
    Some((&body[..end], &body[end + 1..]))
}
