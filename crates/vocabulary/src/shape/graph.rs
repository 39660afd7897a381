//! The stored form of a shape: a list of nodes that refer to each other by their index, so that a type can contain
//! itself. The ids of shapes are hashes of this form.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Graph {
    /// True for a human-readable format.
    #[serde(rename = "text", default, skip_serializing_if = "Not::not")]
    pub(super) is_text: bool,
    pub(super) root: usize,
    pub(super) nodes: Vec<Node>,
    /// The kind of each [`Node::List`], by its index. Earlier versions of Catga have stored none, and must still read
    /// the nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) lists: BTreeMap<usize, ListKind>,
}

/// What a type makes of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ListKind {
    Plain,
    /// It drops duplicates.
    Set,
    /// It also reads a text, as its bytes.
    Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Node {
    Opaque,
    Unit,
    Bool,
    /// A number of so many bits, like the next two.
    Unsigned(u8),
    Signed(u8),
    Float(u8),
    Char,
    Text,
    /// Only in a format that writes it as bytes.
    Uuid,
    Optional(usize),
    List(usize),
    Tuple(Vec<usize>),
    /// Its keys and its values.
    Map(usize, usize),
    Struct(Struct),
    Enum(Enum),
    Untagged(Vec<usize>),
    Personal(usize),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Struct {
    pub(super) fields: Vec<Field>,
    /// What takes all other keys, such as a flattened map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rest: Option<usize>,
    /// The keys that it writes and does not read, as with `skip_deserializing`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) ignored: BTreeSet<String>,
    #[serde(rename = "strict", skip_serializing_if = "Not::not")]
    pub(super) denies_unknown: bool,
    /// True if it may read names that serde does not list.
    #[serde(rename = "open", skip_serializing_if = "Not::not")]
    pub(super) is_open: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Field {
    /// The name under which it is written.
    pub(super) name: String,
    pub(super) node: usize,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) aliases: BTreeSet<String>,
    #[serde(rename = "required", skip_serializing_if = "Not::not")]
    pub(super) is_required: bool,
    /// True if it is not always written, as with `skip_serializing_if`.
    #[serde(rename = "omitted", skip_serializing_if = "Not::not")]
    pub(super) is_omitted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Enum {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tag: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) content: Option<String>,
    pub(super) variants: Vec<Variant>,
    /// True if it may read names that serde does not list.
    #[serde(rename = "open", skip_serializing_if = "Not::not")]
    pub(super) is_open: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Variant {
    pub(super) name: String,
    pub(super) node: usize,
    /// True if it is read and never written.
    #[serde(rename = "alias", skip_serializing_if = "Not::not")]
    pub(super) is_alias: bool,
}

impl Graph {
    /// A stored graph may be damaged, so a node that it lacks is opaque.
    pub(super) fn node(&self, index: usize) -> &Node {
        self.nodes.get(index).unwrap_or(&Node::Opaque)
    }

    pub(super) fn is_list_of(&self, index: usize, kind: ListKind) -> bool {
        self.lists.get(&index) == Some(&kind)
    }

    /// True if nothing that is known of `written` differs.
    pub(super) fn is_same_as(&self, written: &Self) -> bool {
        self.is_text == written.is_text
            && self.root == written.root
            && self.nodes == written.nodes
            && (written.lists.is_empty() || self.lists == written.lists)
    }

    pub(super) fn is_open(&self) -> bool {
        self.nodes.iter().any(Node::is_open)
    }

    /// The names of all fields and variants.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for node in &self.nodes {
            match node {
                Node::Struct(structure) => {
                    names.extend(structure.fields.iter().map(|field| field.name.clone()));
                }
                Node::Enum(form) => {
                    names.extend(form.variants.iter().map(|variant| variant.name.clone()));
                }
                _ => {}
            }
        }
        names
    }

    /// The same graph in a form that does not depend on the order of fields and variants.
    pub(super) fn sorted(mut self) -> Self {
        let mut places = vec![Place::Unseen; self.nodes.len()];
        let nodes = Vec::with_capacity(self.nodes.len());
        let mut moved = Self { is_text: self.is_text, root: 0, nodes, lists: BTreeMap::new() };
        moved.root = self.move_node(self.root, &mut places, &mut moved);
        moved
    }

    /// Moves a node to `moved`, after its parts, and returns its new index. Equal nodes become one.
    fn move_node(&mut self, index: usize, places: &mut [Place], moved: &mut Self) -> usize {
        match places[index] {
            Place::At(place) => return place,
            Place::Entered => {
                // It contains itself. No finished node equals this placeholder.
                let place = moved.nodes.len();
                moved.nodes.push(Node::Optional(usize::MAX));
                places[index] = Place::At(place);
                return place;
            }
            Place::Unseen => places[index] = Place::Entered,
        }
        let mut node = std::mem::replace(&mut self.nodes[index], Node::Opaque);
        for part in node.sorted_parts() {
            *part = self.move_node(*part, places, moved);
        }
        let kind = self.lists.get(&index);
        let is_equal =
            |place: &usize| moved.nodes[*place] == node && moved.lists.get(place) == kind;
        let place = match places[index] {
            Place::At(placeholder) => placeholder,
            _ => (0..moved.nodes.len()).find(is_equal).unwrap_or(moved.nodes.len()),
        };
        match moved.nodes.get_mut(place) {
            Some(taken) => *taken = node,
            None => moved.nodes.push(node),
        }
        moved.lists.extend(kind.map(|kind| (place, *kind)));
        places[index] = Place::At(place);
        place
    }
}

#[derive(Clone, Copy)]
enum Place {
    Unseen,
    Entered,
    At(usize),
}

impl Node {
    pub(super) fn is_open(&self) -> bool {
        matches!(
            self,
            Self::Struct(Struct { is_open: true, .. }) | Self::Enum(Enum { is_open: true, .. })
        )
    }

    fn sorted_parts(&mut self) -> Vec<&mut usize> {
        match self {
            Self::Optional(part) | Self::List(part) | Self::Personal(part) => vec![part],
            Self::Tuple(parts) | Self::Untagged(parts) => parts.iter_mut().collect(),
            Self::Map(key, value) => vec![key, value],
            Self::Struct(Struct { fields, rest, .. }) => {
                fields.sort_by(|one, other| one.name.cmp(&other.name));
                fields.iter_mut().map(|field| &mut field.node).chain(rest).collect()
            }
            Self::Enum(Enum { variants, .. }) => {
                variants.sort_by(|one, other| one.name.cmp(&other.name));
                variants.iter_mut().map(|variant| &mut variant.node).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Struct {
    /// The field that reads the key `name`.
    pub(super) fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.reads(name))
    }
}

impl Field {
    pub(super) fn reads(&self, name: &str) -> bool {
        self.name == name || self.aliases.contains(name)
    }
}

impl Enum {
    pub(super) fn variant(&self, name: &str) -> Option<&Variant> {
        self.variants.iter().find(|variant| variant.name == name)
    }

    pub(super) fn written(&self) -> impl Iterator<Item = &Variant> {
        self.variants.iter().filter(|variant| !variant.is_alias)
    }
}

/// The path of the field or the variant `name` within `path`.
pub(super) fn joined(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}
