//! The schemas of the outlines. The route passes their JSON on, so only tests need these types.

use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = CatgaOutlines)]
pub(super) struct Outlines {
    sagas: Vec<OutlinedSaga>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = CatgaOutlinedSaga)]
struct OutlinedSaga {
    command: &'static str,
    service: &'static str,
    outline: Option<Outline>,
}

/// The function of a saga. The format may change with any release.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = CatgaOutline)]
#[serde(rename_all = "camelCase")]
struct Outline {
    /// The type of the command.
    input: String,
    /// The name of the argument of type `&Saga`.
    saga: String,
    /// The type of the rejections, if the function names it.
    error: Option<String>,
    /// None if a macro has generated the function. Then no node has a range.
    text: Option<String>,
    /// The function has over 500 nodes, so its end is one block.
    #[serde(default)]
    is_cut: bool,
    body: Lane,
}

/// Nodes that run one after the other.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = CatgaOutlineLane)]
struct Lane {
    /// How the code has the lane: as a `block`, an `expression` or a `future`; `absent` for a missing `else`; `fixed`
    /// if no code can be added.
    form: String,
    /// The start and the end in `text`, in characters. A block is without its braces.
    at: Option<[u32; 2]>,
    /// The pattern of an arm, or the list of a `join_all`.
    label: Option<String>,
    /// The future that must win the `select`.
    head: Option<Node>,
    #[serde(default)]
    nodes: Vec<Node>,
}

/// A step, a construct with lanes, or a closed block. Its texts are Rust, except `name`.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = CatgaOutlineNode)]
#[serde(rename_all = "camelCase")]
struct Node {
    /// `call`, `command`, `wait`, `timer`, `again`, `keep`, `compensate`, `deadline`, `all`, `first`, `if`, `match`,
    /// `loop`, `return`, `jump`, `block` (other code that may take steps) or `code` (which takes none).
    kind: String,
    /// The start and the end in `text`, in characters.
    at: Option<[u32; 2]>,
    /// The range of the step with its options, or else of `code`.
    edit: Option<[u32; 2]>,
    /// The name of the step, if it is a literal.
    name: Option<String>,
    /// The name of the step, if it is no literal.
    key: Option<String>,
    /// The method of `Saga`.
    method: Option<String>,
    /// The last argument of that method, a condition, the header of a loop, a result, or a closed block.
    code: Option<String>,
    event: Option<String>,
    compensation: Option<String>,
    within: Option<String>,
    #[serde(default)]
    is_detached: bool,
    /// The node gives its lane's value: it is the last one, and has no semicolon.
    #[serde(default)]
    is_tail: bool,
    /// The step whose result `code` uses.
    #[schema(no_recursion)]
    head: Option<Box<Node>>,
    #[serde(default)]
    #[schema(no_recursion)]
    lanes: Vec<Lane>,
}

#[test]
fn an_outline_gets_each_field_of_its_schema() {
    let call = json!({ "kind": "call", "name": "pay", "isTail": true });
    let lanes = json!([{ "form": "future", "head": call }, { "form": "block", "nodes": [call] }]);
    let body =
        json!({ "form": "block", "nodes": [{ "kind": "if", "head": call, "lanes": lanes }] });
    let text = json!({ "input": "Pay", "saga": "saga", "body": body }).to_string();
    let outline: Outline = serde_json::from_str(&text).expect("it fits");
    let saga = OutlinedSaga { command: "pay", service: "Shop", outline: Some(outline) };
    let served = super::outlined("pay", "Shop", Some(&text)).expect("it is JSON");
    assert_eq!(json!({ "sagas": [served] }), json!(Outlines { sagas: vec![saga] }));
}
