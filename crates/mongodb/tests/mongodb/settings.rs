use catga_journal::Survives;
use catga_mongodb::Mongo;
use catga_servers::MongoSet;
use catga_tape::{StoreError, WriteError};
use mongodb::bson::doc;

use crate::log::{TAPE, assert_unusable, execute, record, set, store, url};

const POINTER: &str = "catga_orders.pointer";

#[tokio::test]
async fn settings_that_could_lose_the_journal_are_refused() {
    let set = set(1);
    let direct = format!("{}/?directConnection=true", set.servers[0].url());
    let tape = store(&direct).create(1).await.expect("a set of one needs no discovery");
    assert_eq!(tape.properties().guarantees.survives, Survives::PowerLoss);
    let validator = doc! { "collMod": TAPE, "validator": { "colour": "blue" } };
    execute(&set.url(), "catga", validator).await;
    let written = tape.write(1, vec![record(1)]).await;
    assert!(matches!(written, Err(WriteError::Rejected(StoreError::Unusable(_)))), "{written:?}");

    collections_that_cannot_hold_the_journal_are_refused(&set).await;

    let read = execute(&set.url(), "admin", doc! { "replSetGetConfig": 1 }).await;
    let mut config = read.get_document("config").expect("a configuration").clone();
    config.insert("writeConcernMajorityJournalDefault", false);
    execute(&set.url(), "admin", doc! { "replSetReconfig": config, "force": true }).await;
    assert_unusable(store(&set.url()).open(1).await, "`writeConcernMajorityJournalDefault: false`");
}

async fn collections_that_cannot_hold_the_journal_are_refused(set: &MongoSet) {
    let ttl = doc! { "key": { "at": 1 }, "name": "old", "expireAfterSeconds": 60 };
    let unique = doc! { "key": { "at": 1 }, "name": "once", "unique": true };
    let clustered = doc! { "key": { "_id": 1 }, "unique": true };
    let foreign = "are not a journal of Catga: set Catga__App";
    let cases = [
        (doc! { "create": TAPE, "capped": true, "size": 4096 }, "is capped"),
        (doc! { "create": POINTER, "capped": true, "size": 4096 }, "is capped"),
        (doc! { "createIndexes": TAPE, "indexes": [ttl] }, "the TTL index `old`"),
        (doc! { "createIndexes": TAPE, "indexes": [unique] }, "the unique index `once`"),
        (
            doc! { "create": TAPE, "clusteredIndex": clustered, "expireAfterSeconds": 60 },
            "has `expireAfterSeconds`",
        ),
        (doc! { "create": TAPE, "viewOn": "other", "pipeline": [] }, foreign),
        (doc! { "insert": TAPE, "documents": [{ "_id": 1, "colour": "blue" }] }, foreign),
        (doc! { "insert": POINTER, "documents": [{ "_id": "pointer" }] }, foreign),
        (
            doc! { "insert": POINTER, "documents": [{ "_id": "pointer", "format": 2 }] },
            "newer Catga (format 2, this build reads 1): nothing was changed",
        ),
    ];
    for (number, (command, expected)) in cases.into_iter().enumerate() {
        let database = format!("case{number}");
        execute(&set.url(), &database, command).await;
        assert_unusable(store(&url(set, &database)).create(1).await, expected);
    }
}

#[tokio::test]
async fn a_wrong_connection_is_explained() {
    let mut server = catga_servers::Mongo::standalone().expect("a server");
    assert_unusable(Mongo::new("http://db").store("orders"), "write it as mongodb://");
    assert_unusable(Mongo::new(server.url()).store("or.ders"), "set Catga__App");
    assert_unusable(store(&server.url()).pointer().await, "has no replica set: start it with");
    let in_set = format!("{}/?replicaSet=rs0", server.url());
    assert_unusable(store(&in_set).pointer().await, "check `replicaSet`");

    server.kill().expect("killed");
    let down = store(&format!("{}/?serverSelectionTimeoutMS=100", server.url())).pointer().await;
    let start = format!("cannot reach a primary of MongoDB at {}/catga (", server.address());
    assert!(
        matches!(&down, Err(StoreError::Unavailable(why)) if why.starts_with(&start)),
        "{down:?}"
    );
}
