//! The shape of a stored type: its fields, variants and kinds of scalars, traced from serde. Two shapes go in, and
//! what one type would misread of the other comes out.
//!
//! A part that serde does not show is opaque, and never differs. These are:
//! - what a hand-written `Deserialize` reads, unless it is text or one of serde's own types;
//! - within `flatten`, `tag` or `untagged`: the recursion of a type, an `untagged` enum within another, and an enum
//!   with `#[serde(other)]`;
//! - in a struct with `flatten`: a field that `skip_serializing_if` leaves out by default, unless it is a field of the
//!   event itself. If it flattens an enum without a `tag`, no field is found to be gone.
//!
//! Validation is no part of a shape. If a type refuses all made-up values, the fields after it count as optional.

mod differences;
mod feed;
mod graph;
mod linked;
mod reading;
mod schema;
mod text;
mod trace;
mod value;
mod walk;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub use self::differences::{Difference, DifferenceKind};
pub(crate) use self::feed::Root;
use self::graph::{Graph, Node};
pub use self::linked::{
    AggregateLink, EventLink, LinkedAggregate, linked_aggregates, linked_events,
};
pub(crate) use self::reading::note_personal;
pub use self::schema::Schema;
use self::value::Value;
use self::walk::Sight;
use crate::{Event, Format, Past, Wire};

/// The shapes that this process has traced, by their format and type.
static TRACED: Mutex<BTreeMap<TypeId, Shape>> = Mutex::new(BTreeMap::new());

/// The fields, variants and kinds of scalars of a type in one format, with those of nested types and of the content
/// of a `Personal`. It has no name of a Rust type.
///
/// Its serialized form is stored, and must stay readable.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Graph", into = "Graph")]
pub struct Shape {
    graph: Arc<Graph>,
    /// The type, if this process has it.
    root: Option<Root>,
}

impl Shape {
    /// The shape of `T` in the format `F`. It is traced at the first call.
    ///
    /// That passes made-up values to `T`. A panic at one of them is caught and not printed, unless panics abort.
    pub fn of<F: Format, T: Wire>() -> Self {
        Self::of_root(Root::of::<F, T>())
    }

    fn of_event<E: Event>() -> Self {
        Self::of_root(Root::of_event::<E>())
    }

    /// The shape of a past schema.
    pub fn of_past<P: Past>() -> Self {
        Self::of_root(Root::of_reader::<P::Format, P>())
    }

    fn of_root(root: Root) -> Self {
        if let Some(known) = TRACED.lock().get(&root.id) {
            return known.clone();
        }
        // Tracing runs the program's code, so it must not hold the lock.
        let graph = Arc::new(trace::graph_of(root, BTreeSet::new()));
        let shape = Self { graph, root: Some(root) };
        TRACED.lock().insert(root.id, shape.clone());
        shape
    }

    /// A hash of the stored form. The order of fields and variants does not count.
    pub fn id(&self) -> u64 {
        let stored = serde_json::to_vec(&*self.graph).expect("it has only texts and numbers");
        xxhash_rust::xxh3::xxh3_64(&stored)
    }

    /// What this type would misread of values that were written as `written`. `retired` has the paths of fields and
    /// variants that it drops on purpose, such as `bonus` or `lines.note`.
    pub fn differences(&self, written: &Self, retired: &[&str]) -> Vec<Difference> {
        if self.graph.is_same_as(&written.graph) {
            return Vec::new();
        }
        let found = differences::between(&self.graph, &written.graph, retired);
        if found.is_empty() {
            return found;
        }
        match self.asked_for(|| written.graph.names()) {
            Some(graph) => differences::between(&graph, &written.graph, retired),
            None => found,
        }
    }

    /// The path of a field or a variant that `payload` has with a value, and that this type would drop. None also if
    /// the payload is malformed. It does not see into a `Personal`.
    pub fn unread<F: Format>(&self, payload: &[u8], retired: &[&str]) -> Option<String> {
        self.first_unread::<F>(payload, &|path| !retired.contains(&path))
    }

    /// As [`unread`](Self::unread), among the paths for which `counts` is true.
    pub(crate) fn first_unread<F: Format>(
        &self,
        payload: &[u8],
        counts: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        self.first_path(&Value::decode::<F>(payload)?, &[Sight::Unknown], counts)
    }

    fn first_path(
        &self,
        value: &Value,
        sights: &[Sight],
        counts: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let found = walk::first_path(&self.graph, value, sights, counts)?;
        match self.asked_for(|| value.texts()) {
            Some(graph) => walk::first_path(&graph, value, sights, counts),
            None => Some(found),
        }
    }

    /// True if this is an enum that has the variant `name`.
    pub fn has_variant(&self, name: &str) -> bool {
        matches!(self.graph.node(self.graph.root), Node::Enum(form) if form.variant(name).is_some())
    }

    /// Traces the type again, and asks it for each of `names`; none if it has shown all that it reads. Within `flatten`,
    /// `tag` and `untagged`, serde lists no alias.
    fn asked_for(&self, names: impl FnOnce() -> BTreeSet<String>) -> Option<Graph> {
        let root = self.root?;
        self.graph.is_open().then(|| trace::graph_of(root, names()))
    }
}

impl PartialEq for Shape {
    fn eq(&self, other: &Self) -> bool {
        self.graph == other.graph
    }
}

impl Eq for Shape {}

impl From<Graph> for Shape {
    fn from(graph: Graph) -> Self {
        Self { graph: Arc::new(graph), root: None }
    }
}

impl From<Shape> for Graph {
    fn from(shape: Shape) -> Self {
        Arc::unwrap_or_clone(shape.graph)
    }
}
