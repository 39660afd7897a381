//! The reply of `/cluster/catalog`: what the program of a node declares.

#![expect(missing_docs, reason = "a field has a comment only if its name does not say all")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What the program of the asked node declares, each list by name.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalog))]
pub struct Catalog {
    pub messages: Vec<Message>,
    pub aggregates: Vec<Aggregate>,
    /// Those of the program, and those that only the journal has.
    pub events: Vec<Event>,
    /// The unique and the blind indexes that the program declares or has used.
    pub indexes: Vec<Index>,
    pub schedules: Vec<Schedule>,
    pub singletons: Vec<String>,
    /// The applications that this one calls, or whose events it copies.
    pub imports: Vec<Neighbour>,
    /// The applications that may call this one.
    pub exports: Vec<Neighbour>,
    /// The applications of each set of shards, by the name of the set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shards: BTreeMap<String, Vec<String>>,
    /// The application of this node, if it is a shard.
    pub shard: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogMessage))]
pub struct Message {
    pub name: String,
    /// `command` or `query`.
    pub kind: String,
    pub version: u32,
    /// `transaction`, `plain`, `saga`, `remote` or `import`.
    pub handler: String,
    /// The service or the imported application; null for a handler on other nodes.
    pub owner: Option<String>,
    pub routes: Vec<Route>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogRoute))]
pub struct Route {
    pub method: String,
    pub path: String,
    pub summary: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogAggregate))]
pub struct Aggregate {
    pub name: String,
    /// The events that it folds.
    pub events: Vec<String>,
    /// Its methods with `#[index]`.
    pub indexes: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogEvent))]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub name: String,
    /// Null if the program has no type for it.
    pub version: Option<u32>,
    /// The category of its stream.
    pub category: Option<String>,
    pub is_ephemeral: bool,
    pub fields: Vec<Field>,
    /// The versions that the catalog in the journal has.
    pub stored_versions: Vec<u32>,
    pub readers: Vec<Reader>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogField))]
pub struct Field {
    pub name: String,
    /// What it holds, for people.
    pub shape: String,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogReader))]
pub struct Reader {
    /// `aggregate`, `projection`, `table`, `subscriber` or `outbox`.
    pub kind: String,
    pub name: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogIndex))]
pub struct Index {
    pub name: String,
    /// `unique` or `blind`.
    pub kind: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogSchedule))]
pub struct Schedule {
    pub name: String,
    /// Its cron expression and time zone.
    pub cron: String,
    /// The command that it sends.
    pub command: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaCatalogNeighbour))]
pub struct Neighbour {
    pub application: String,
    /// The messages and events that cross.
    pub names: Vec<String>,
}
