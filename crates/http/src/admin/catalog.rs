//! Lists what the program of this node declares, and the names in its journal. All of these names come from code, so
//! viewers get all of it.

mod data;

use std::collections::{BTreeMap, BTreeSet};

use catga_runtime::{Inventory, Node};
use serde::Serialize;

use self::data::{Aggregate, Event};
use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::openapi::operation::Operation;
use crate::schema::built_in::named;

/// What the program of the asked node declares, each list by name.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalog))]
struct Catalog {
    messages: Vec<Message>,
    aggregates: Vec<Aggregate>,
    /// Those of the program, and those that only the journal has.
    events: Vec<Event>,
    /// The unique and the blind indexes that the program declares or has used.
    indexes: Vec<Index>,
    schedules: Vec<Schedule>,
    singletons: Vec<String>,
    /// The applications that this one calls, or whose events it copies.
    imports: Vec<Neighbour>,
    /// The applications that may call this one.
    exports: Vec<Neighbour>,
    /// The applications of each set of shards, by the name of the set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    shards: BTreeMap<String, Vec<String>>,
    /// The application of this node, if it is a shard.
    shard: Option<String>,
}

/// The commands and queries with their routes, which only the server knows.
#[derive(Debug)]
pub(crate) struct CatalogMessages(Vec<Message>);

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalogMessage))]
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

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalogRoute))]
struct Route {
    method: String,
    path: String,
    summary: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalogIndex))]
struct Index {
    name: String,
    /// `unique` or `blind`.
    kind: &'static str,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalogSchedule))]
struct Schedule {
    name: String,
    /// Its cron expression and time zone.
    cron: String,
    /// The command that it sends.
    command: &'static str,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCatalogNeighbour))]
struct Neighbour {
    application: String,
    /// The messages and events that cross.
    names: Vec<&'static str>,
}

impl CatalogMessages {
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
        Self(messages.collect())
    }
}

fn neighbours(all: &BTreeMap<String, BTreeSet<&'static str>>) -> Vec<Neighbour> {
    let neighbours = all.iter().map(|(application, names)| Neighbour {
        application: application.clone(),
        names: names.iter().copied().collect(),
    });
    neighbours.collect()
}

pub(super) const ROUTES: &[AdminRoute] = &[(SHOW, |it| Box::pin(show(it)))];

const SHOW: BuiltIn = BuiltIn {
    path: "/cluster/catalog",
    name: "ShowCatalog",
    summary: "Lists what the program of this node declares, and the events that its journal has",
    role: Some(Role::Viewer),
    answer: "The catalog",
    reply: Reply::Named(named!(Catalog, "CatgaCatalog")),
    ..BuiltIn::FOR_OPERATORS
};

async fn show(request: &mut AdminRequest) -> Answer {
    request.checked()?;
    let node = &request.node;
    let inventory = Inventory::of(node);
    let stored = node.stored_catalog().await?;
    let indexes = Inventory::indexes(node)
        .await?
        .into_iter()
        .map(|(name, is_unique)| Index { name, kind: if is_unique { "unique" } else { "blind" } });
    let schedules = inventory.schedules.iter().map(|(name, schedule)| Schedule {
        name: name.clone(),
        cron: schedule.cron.clone(),
        command: schedule.command,
    });
    let aggregates = data::aggregates(inventory);
    found(&Catalog {
        messages: request.state.catalog.0.clone(),
        events: data::events(inventory, &aggregates, &stored),
        aggregates,
        indexes: indexes.collect(),
        schedules: schedules.collect(),
        singletons: inventory.singletons.iter().cloned().collect(),
        imports: neighbours(&inventory.imports),
        exports: neighbours(&inventory.exports),
        shards: inventory.shards.clone(),
        shard: inventory.shard.clone(),
    })
}
