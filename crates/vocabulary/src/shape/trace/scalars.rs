//! Tells the kind of a scalar by the words of its visitor, and finds a value that it accepts.

use super::{Place, Traced, Tracer, first_fit};
use crate::shape::graph::{ListKind, Node};
use crate::shape::value::Value;

/// The last one is a time in milliseconds.
const INTEGERS: [u64; 6] = [1, 0, 18, 100, 2026, 1_800_000_000_000];

/// Texts that the usual checked types accept.
const TEXTS: [&str; 17] = [
    "a",
    "1",
    "a@example.com",
    "https://example.com/",
    "00000000-0000-4000-8000-000000000000",
    "00000000000040008000000000000000",
    "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "2026-01-01",
    "2026-01-01T00:00:00Z",
    "2026-01-01T00:00:00",
    "00:00:00",
    "127.0.0.1",
    "127.0.0.1:80",
    "+12025550100",
    "US",
    "USD",
    "abcdefghijkl",
];

fn integers() -> impl Iterator<Item = Value> {
    INTEGERS.into_iter().map(Value::Integer)
}

fn texts() -> impl Iterator<Item = Value> {
    TEXTS.into_iter().map(Value::text)
}

pub(super) fn is_unit(words: &str) -> bool {
    words == "unit" || words.starts_with("unit struct ") || words.starts_with("unit variant ")
}

/// The number with these words, such as `u32` or `a nonzero i8`.
fn number(words: &str) -> Option<Node> {
    let (letter, bits) = words.trim_start_matches("a nonzero ").split_at_checked(1)?;
    let bits = if bits == "size" { 64 } else { bits.parse().ok()? };
    match letter {
        "u" => Some(Node::Unsigned(bits)),
        "i" => Some(Node::Signed(bits)),
        "f" => Some(Node::Float(bits)),
        _ => None,
    }
}

impl Tracer {
    pub(super) fn scalar(&mut self, at: Place<'_>, words: &str) -> Traced {
        if let Some(number) = number(words) {
            return self.leaf(number, first_fit(at, integers()));
        }
        let (node, sample) = match words {
            "a boolean" => (Node::Bool, first_fit(at, [Value::Bool])),
            "a character" => (Node::Char, first_fit(at, texts())),
            "a string" => (Node::Text, first_fit(at, texts())),
            "a 16 byte array" => (Node::Uuid, first_fit(at, [Value::Bytes])),
            // Serde's buffer claims to be human-readable, but has the bytes that the format has written.
            "a formatted UUID string" if !self.is_text => (Node::Uuid, first_fit(at, texts())),
            "byte array" => return self.bytes(at),
            _ if is_unit(words) => (Node::Unit, None),
            _ => return self.by_samples(at),
        };
        self.leaf(node, sample)
    }

    /// The formats read bytes as a list of numbers, and the reverse.
    fn bytes(&mut self, at: Place<'_>) -> Traced {
        let byte = self.push(Node::Unsigned(8));
        let kind = if at(Value::NO_NAME).fits() { ListKind::Bytes } else { ListKind::Plain };
        let node = self.push_list(byte, kind);
        Traced { node, sample: first_fit(at, [Value::Bytes]), shown: Vec::new() }
    }

    /// A type with words of its own is text if it accepts nothing else.
    fn by_samples(&mut self, at: Place<'_>) -> Traced {
        if let Some(other) = first_fit(at, others()) {
            return self.leaf(Node::Opaque, Some(other));
        }
        let text = first_fit(at, texts());
        self.leaf(if text.is_some() { Node::Text } else { Node::Opaque }, text)
    }

    pub(super) fn unknown(&mut self, at: Place<'_>) -> Traced {
        self.leaf(Node::Opaque, first_fit(at, texts().chain(others())))
    }
}

fn others() -> impl Iterator<Item = Value> {
    integers().chain([Value::Bool])
}
