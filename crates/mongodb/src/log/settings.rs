use std::sync::Arc;

use catga_journal::{Guarantees, Survives};
use catga_tape::{StoreError, StoreFailure};
use mongodb::bson::{Bson, Document, doc};

use super::connections::Connections;
use crate::location::Location;

const LOG: &str = "mongodb";

/// The protocol of MongoDB 5.0, from which on reads of a majority cannot be switched off.
const WIRE_VERSION_MIN: i32 = 13;

/// The settings of a replica set that decide what a record survives. Each write sets its concern itself.
pub(super) struct Settings {
    /// None if the user may not read it.
    config: Option<Document>,
}

impl Settings {
    /// Reads the settings.
    ///
    /// # Errors
    /// When the server cannot be reached, or may lose records that a node has read.
    pub(super) async fn read(connections: &Arc<Connections>) -> Result<Self, StoreError> {
        let config = match connections.run_in(Some("admin"), doc! { "replSetGetConfig": 1 }).await {
            Ok(answer) => answer.get_document("config").ok().cloned(),
            Err(StoreFailure::Rejected(StoreError::Unusable(_))) => None,
            Err(error) => return Err(error.into()),
        };
        let syncs =
            config.as_ref().and_then(|config| config.get("writeConcernMajorityJournalDefault"));
        if syncs == Some(&Bson::Boolean(false)) {
            return Err(StoreError::Unusable(format!(
                "MongoDB at {} runs with `writeConcernMajorityJournalDefault: false`, so that a crash may lose \
                 records that nodes have read: set it to true with `rs.reconfig`",
                connections.server.location
            )));
        }
        Ok(Self { config })
    }

    /// Returns what a record survives.
    pub(super) fn guarantees(&self) -> Guarantees {
        let Some(config) = &self.config else {
            let remedy = "grant the user of MongoDB the role `clusterMonitor`, so that `replSetGetConfig` shows \
                          `writeConcernMajorityJournalDefault`";
            return Guarantees::weak(LOG, Survives::Nothing, remedy);
        };
        let members = config.get_array("members").into_iter().flatten();
        let confirms_writes = |member: &&Document| {
            member.get_i32("votes").is_ok_and(|votes| votes > 0)
                && member.get("arbiterOnly") != Some(&Bson::Boolean(true))
        };
        match members.filter_map(Bson::as_document).filter(confirms_writes).count() {
            3.. => Guarantees::new(LOG, Survives::Failover),
            _ => Guarantees::new(LOG, Survives::PowerLoss),
        }
    }
}

/// Checks that the URL leads to a replica set.
pub(super) async fn check_server(connections: &Arc<Connections>) -> Result<(), StoreError> {
    let hello = connections.run(doc! { "isMaster": 1 }).await?;
    check_hello(&hello, &connections.server.location)
}

fn check_hello(hello: &Document, location: &Location) -> Result<(), StoreError> {
    let hosts = hello.get_array("hosts").map_or(0, Vec::len);
    let why = if hello.get_str("msg").is_ok_and(|kind| kind == "isdbgrid") {
        "is a `mongos`, whose shards could show records out of order: name the members of a replica set"
    } else if !hello.contains_key("setName") && !hello.contains_key("isreplicaset") {
        "has no replica set: start it with `--replSet rs0`, and run `rs.initiate()` once; one member is enough"
    } else if hello.get_i32("maxWireVersion").unwrap_or_default() < WIRE_VERSION_MIN {
        "is older than 5.0: upgrade it"
    } else if location.url.direct_connection == Some(true) && hosts > 1 {
        "has several members, and `directConnection=true` would not follow a failover: remove that option"
    } else {
        return Ok(());
    };
    Err(StoreError::Unusable(format!("MongoDB at {location} {why}")))
}

/// Checks that the server keeps each document of the collection `name`, if that exists.
pub(super) async fn check_collection(
    connections: &Arc<Connections>,
    name: &str,
) -> Result<(), StoreError> {
    let Some(collection) = connections.describe(name).await? else { return Ok(()) };
    let refuse = |why: &str| {
        let location = &connections.server.location;
        Err(StoreError::Unusable(format!("the collection {name} at {location} {why}")))
    };
    let options = collection.get_document("options").cloned().unwrap_or_default();
    if !collection.get_str("type").is_ok_and(|kind| kind == "collection") {
        return Err(connections.foreign());
    } else if options.get_bool("capped").unwrap_or_default() {
        return refuse("is capped, which deletes the journal: copy it to one that is not");
    } else if options.contains_key("expireAfterSeconds") {
        return refuse(
            "has `expireAfterSeconds`, which may delete the journal: turn it off with `collMod`",
        );
    }
    for index in connections.first_batch(connections.run(doc! { "listIndexes": name }).await?)? {
        let name = index.get_str("name").unwrap_or_default();
        if index.contains_key("expireAfterSeconds") {
            return refuse(&format!(
                "has the TTL index `{name}`, which may delete the journal: drop the index"
            ));
        } else if name != "_id_" && index.get_bool("unique").unwrap_or_default() {
            return refuse(&format!(
                "has the unique index `{name}`, which may refuse records: drop the index"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location() -> Location {
        Location::parse("mongodb://db").expect("a valid URL")
    }

    #[test]
    fn a_router_and_an_old_server_are_refused() {
        for (hello, expected) in [
            (doc! { "msg": "isdbgrid", "maxWireVersion": 25 }, "is a `mongos`"),
            (doc! { "setName": "rs0", "maxWireVersion": 9 }, "is older than 5.0"),
        ] {
            let why = check_hello(&hello, &location()).expect_err(expected).to_string();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn only_members_with_data_and_a_vote_count_for_a_failover() {
        for (third, survives) in [
            (doc! { "votes": 1, "arbiterOnly": false }, Survives::Failover),
            (doc! { "votes": 1, "arbiterOnly": true }, Survives::PowerLoss),
            (doc! { "votes": 0, "arbiterOnly": false }, Survives::PowerLoss),
        ] {
            let config = Some(doc! { "members": [{ "votes": 1 }, { "votes": 1 }, third] });
            assert_eq!(Settings { config }.guarantees().survives, survives);
        }
    }
}
