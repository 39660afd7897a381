//! Lists what the program of this node declares, and the names in its journal. All of these names come from code, so
//! viewers get all of it.

mod data;

use std::collections::{BTreeMap, BTreeSet};

use catga_operator_api::catalog::{Catalog, Index, Message, Neighbour, Route, Schedule};
use catga_runtime::{Inventory, Node};

use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::openapi::operation::Operation;
use crate::schema::built_in::named;

/// The commands and queries with their routes, which only the server knows.
#[derive(Debug)]
pub(crate) struct CatalogMessages(Vec<Message>);

impl CatalogMessages {
    pub(crate) fn new(node: &Node, operations: &[&Operation]) -> Self {
        let inventory = Inventory::of(node);
        let messages = inventory.requests.iter().map(|(&name, declared)| {
            let routes =
                operations.iter().filter(|route| route.message == name).map(|route| Route {
                    method: route.method.to_string(),
                    path: route.path.clone(),
                    summary: route.summary.clone(),
                });
            Message {
                name: name.to_owned(),
                kind: declared.kind.to_owned(),
                version: declared.version,
                handler: declared.handler.to_owned(),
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
        names: names.iter().map(ToString::to_string).collect(),
    });
    neighbours.collect()
}

pub(super) const ROUTES: &[AdminRoute] = &[(SHOW, |request| Box::pin(show(request)))];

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
    let indexes = Inventory::indexes(node).await?.into_iter().map(|(name, is_unique)| Index {
        name,
        kind: if is_unique { "unique" } else { "blind" }.to_owned(),
    });
    let schedules = inventory.schedules.iter().map(|(name, schedule)| Schedule {
        name: name.clone(),
        cron: schedule.cron.clone(),
        command: schedule.command.to_owned(),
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
