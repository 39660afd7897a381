//! Lists what the program of this node declares. It has only names from the code, so viewers get all of it.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::Method;
use axum::response::Response;
use catga_runtime::{Inventory, Node};
use serde::Serialize;
use utoipa::ToSchema;

use super::AdminState;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::BuiltIn;
use crate::openapi::operation::Operation;
use crate::schema::json::named;

/// The messages, events, imports and exports of the asked node, each list by name.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaCatalog)]
pub(crate) struct Catalog {
    messages: Vec<Message>,
    /// Those with a reader, and those that are imported or exported.
    events: Vec<Event>,
    /// The applications that this one calls, or whose events it copies.
    imports: Vec<Neighbour>,
    /// The applications that may call this one.
    exports: Vec<Neighbour>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaCatalogMessage)]
struct Message {
    name: &'static str,
    /// `command` or `query`.
    kind: &'static str,
    version: u32,
    /// `transaction`, `plain`, `saga`, `remote` or `import`.
    handler: &'static str,
    /// The service or the imported application; null for a handler on other nodes.
    owner: Option<String>,
    routes: Vec<Route>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaCatalogRoute)]
struct Route {
    method: String,
    path: String,
    summary: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = CatgaCatalogEvent)]
struct Event {
    name: &'static str,
    /// Null if only outboxes read it.
    version: Option<u32>,
    /// The category of its stream.
    category: Option<&'static str>,
    is_ephemeral: bool,
    readers: Vec<Reader>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaCatalogReader)]
struct Reader {
    /// `aggregate`, `projection`, `table`, `subscriber` or `outbox`.
    kind: &'static str,
    name: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaCatalogNeighbour)]
struct Neighbour {
    application: String,
    /// The messages and events that cross.
    names: Vec<&'static str>,
}

impl Catalog {
    pub(crate) fn new(node: &Node, operations: &[&Operation]) -> Self {
        let inventory = Inventory::of(node);
        let messages = inventory.requests.iter().map(|(&name, declared)| {
            let routes = operations.iter().filter(|it| it.message == name).map(|it| Route {
                method: it.method.to_string(),
                path: it.path.clone(),
                summary: it.summary.clone(),
            });
            Message {
                name,
                kind: declared.kind,
                version: declared.version,
                handler: declared.handler,
                owner: declared.owner.clone(),
                routes: routes.collect(),
            }
        });
        let events = inventory.events.iter().map(|(&name, declared)| Event {
            name,
            version: declared.version,
            category: declared.category,
            is_ephemeral: declared.is_ephemeral,
            readers: declared.readers.iter().map(|&(kind, name)| Reader { kind, name }).collect(),
        });
        Self {
            messages: messages.collect(),
            events: events.collect(),
            imports: neighbours(&inventory.imports),
            exports: neighbours(&inventory.exports),
        }
    }
}

fn neighbours(all: &BTreeMap<String, BTreeSet<&'static str>>) -> Vec<Neighbour> {
    let neighbours = all.iter().map(|(application, names)| Neighbour {
        application: application.clone(),
        names: names.iter().copied().collect(),
    });
    neighbours.collect()
}

/// The OpenAPI description and the handler of the route.
pub(super) fn route() -> (BuiltIn, Handler<AdminState>) {
    (SHOW, handler(show))
}

const SHOW: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/catalog",
    name: "ShowCatalog",
    summary: "Lists the messages, handlers, routes, readers, imports and exports of this node",
    role: Some(Role::Viewer),
    answer: "The catalog",
    reply: Some(named::<Catalog>),
    ..BuiltIn::FOR_OPERATORS
};

async fn show(State(state): State<AdminState>, request: AdminRequest) -> Response {
    request.found(async { Ok(&*state.catalog) }).await
}
