//! The parts of an outline, and their JSON.

use std::fmt::Write;

use super::source::Range;

/// A step, a construct with lanes, or a closed block of code.
#[derive(Default)]
pub(super) struct Node {
    pub(super) kind: &'static str,
    pub(super) at: Option<Range>,
    /// The step with its options, or else `code`.
    pub(super) edit: Option<Range>,
    pub(super) name: Option<String>,
    pub(super) key: Option<String>,
    pub(super) method: Option<String>,
    pub(super) code: Option<String>,
    pub(super) event: Option<String>,
    pub(super) compensation: Option<String>,
    pub(super) within: Option<String>,
    pub(super) is_detached: bool,
    pub(super) is_tail: bool,
    pub(super) head: Option<Box<Node>>,
    pub(super) lanes: Vec<Lane>,
}

/// Nodes that run one after the other.
#[derive(Default)]
pub(super) struct Lane {
    pub(super) form: &'static str,
    pub(super) at: Option<Range>,
    pub(super) label: Option<String>,
    pub(super) head: Option<Node>,
    pub(super) nodes: Vec<Node>,
}

impl Node {
    /// The number of nodes, with this one.
    pub(super) fn count(&self) -> usize {
        let inner = self.lanes.iter().flat_map(|lane| lane.head.iter().chain(&lane.nodes));
        1 + inner.chain(self.head.as_deref()).map(Self::count).sum::<usize>()
    }

    fn to_json(&self) -> String {
        Object::default()
            .text("kind", Some(self.kind))
            .range("at", self.at)
            .range("edit", self.edit)
            .text("name", self.name.as_deref())
            .text("key", self.key.as_deref())
            .text("method", self.method.as_deref())
            .text("code", self.code.as_deref())
            .text("event", self.event.as_deref())
            .text("compensation", self.compensation.as_deref())
            .text("within", self.within.as_deref())
            .flag("isDetached", self.is_detached)
            .flag("isTail", self.is_tail)
            .json("head", self.head.as_deref().map(Self::to_json))
            .list("lanes", self.lanes.iter().map(Lane::to_json))
            .finish()
    }
}

impl Lane {
    pub(super) fn to_json(&self) -> String {
        Object::default()
            .text("form", Some(self.form))
            .range("at", self.at)
            .text("label", self.label.as_deref())
            .json("head", self.head.as_ref().map(Node::to_json))
            .list("nodes", self.nodes.iter().map(Node::to_json))
            .finish()
    }
}

/// Writes a JSON object, without the fields that are none, false or empty.
#[derive(Default)]
pub(super) struct Object(Vec<String>);

impl Object {
    pub(super) fn json(mut self, name: &str, json: Option<String>) -> Self {
        self.0.extend(json.map(|json| format!("\"{name}\":{json}")));
        self
    }

    pub(super) fn text(self, name: &str, text: Option<&str>) -> Self {
        self.json(name, text.map(quoted))
    }

    pub(super) fn flag(self, name: &str, flag: bool) -> Self {
        self.json(name, flag.then(|| "true".to_owned()))
    }

    fn range(self, name: &str, range: Option<Range>) -> Self {
        self.json(name, range.map(|(start, end)| format!("[{start},{end}]")))
    }

    fn list(self, name: &str, items: impl Iterator<Item = String>) -> Self {
        let items = items.collect::<Vec<_>>().join(",");
        self.json(name, (!items.is_empty()).then(|| format!("[{items}]")))
    }

    pub(super) fn finish(self) -> String {
        format!("{{{}}}", self.0.join(","))
    }
}

/// A JSON string of only ASCII, since the compiler rejects a literal that changes the direction of text.
fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(b'\n') => json.push_str("\\n"),
            Ok(byte @ (b'"' | b'\\')) => json.extend(['\\', char::from(byte)]),
            Ok(byte @ b' '..=b'~') => json.push(char::from(byte)),
            _ => _ = write!(json, "\\u{unit:04x}"),
        }
    }
    json + "\""
}
