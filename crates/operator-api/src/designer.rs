//! The reply of `/cluster/designer/outlines`: the structure of the functions of sagas.

#![expect(missing_docs, reason = "a field has a comment only if its name does not say all")]

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOutlines))]
pub struct Outlines {
    pub sagas: Vec<OutlinedSaga>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOutlinedSaga))]
pub struct OutlinedSaga {
    pub command: String,
    pub service: String,
    pub outline: Option<Outline>,
}

/// The function of a saga. The format may change with any release.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOutline))]
#[serde(rename_all = "camelCase")]
pub struct Outline {
    /// The type of the command.
    pub input: String,
    /// The name of the argument of type `&Saga`.
    pub saga: String,
    /// The type of the rejections, if the function names it.
    pub error: Option<String>,
    /// None if a macro has generated the function. Then no node has a range.
    pub text: Option<String>,
    /// The function has over 500 nodes, so its end is one block.
    #[serde(default)]
    pub is_cut: bool,
    pub body: Lane,
}

/// Nodes that run one after the other.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOutlineLane))]
pub struct Lane {
    /// How the code has the lane: as a `block`, an `expression` or a `future`; `absent` for a missing `else`; `fixed`
    /// if no code can be added.
    pub form: String,
    /// The start and the end in `text`, in characters. A block is without its braces.
    pub at: Option<[u32; 2]>,
    /// The pattern of an arm, or the list of a `join_all`.
    pub label: Option<String>,
    /// The future that must win the `select`.
    pub head: Option<Node>,
    #[serde(default)]
    pub nodes: Vec<Node>,
}

/// A step, a construct with lanes, or a closed block. Its texts are Rust, except `name`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOutlineNode))]
#[serde(rename_all = "camelCase")]
pub struct Node {
    /// `call`, `command`, `wait`, `timer`, `again`, `keep`, `compensate`, `deadline`, `all`, `first`, `if`, `match`,
    /// `loop`, `return`, `jump`, `block` (other code that may take steps) or `code` (which takes none).
    pub kind: String,
    /// The start and the end in `text`, in characters.
    pub at: Option<[u32; 2]>,
    /// The range of the step with its options, or else of `code`.
    pub edit: Option<[u32; 2]>,
    /// The name of the step, if it is a literal.
    pub name: Option<String>,
    /// The name of the step, if it is no literal.
    pub key: Option<String>,
    /// The method of `Saga`.
    pub method: Option<String>,
    /// The last argument of that method, a condition, the header of a loop, a result, or a closed block.
    pub code: Option<String>,
    pub event: Option<String>,
    pub compensation: Option<String>,
    pub within: Option<String>,
    #[serde(default)]
    pub is_detached: bool,
    /// The node gives its lane's value: it is the last one, and has no semicolon.
    #[serde(default)]
    pub is_tail: bool,
    /// The step whose result `code` uses.
    #[cfg_attr(feature = "schemas", schema(no_recursion))]
    pub head: Option<Box<Node>>,
    #[serde(default)]
    #[cfg_attr(feature = "schemas", schema(no_recursion))]
    pub lanes: Vec<Lane>,
}
