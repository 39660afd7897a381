//! Idempotency keys in the index, and in memory.

use std::sync::Arc;

use catga_engine::{Effect, Entry, IdempotencyKey, InvalidEffect, KEYS_IN_STATE, Lookup, Verdict};
use catga_host::{Host, Open};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{MessageId, Offset, SessionId};

use super::model::{DAY_MS, Model, on_disk, open, remove_all};
use super::replica::options;
use crate::Journal;

fn key(name: &str) -> IdempotencyKey {
    IdempotencyKey { scope: "ann\norder.place".to_owned(), key: name.to_owned() }
}

fn keyed(model: &mut Model, name: &str, key_retention_ms: u64) -> Effect {
    Effect { key: Some(key(name)), key_retention_ms, payload_hash: 77, ..model.effect() }
}

/// Checks that a lookup and the engine both know the key, as recorded at `offset`.
async fn assert_known(model: &mut Model, name: &str, offset: Offset) {
    let journal = Arc::clone(&model.journal);
    let id = MessageId::new(SessionId(1), 1 << 40);
    assert_eq!(journal.lookup(id, Some(&key(name)), 77), Lookup::Known { offset }, "{name}");
    assert_eq!(journal.lookup(id, Some(&key(name)), 78), Lookup::PayloadMismatch);
    assert_eq!(journal.recorded(id, Some(&key(name))).await, Ok(Some((offset, 0))));
    let retry = keyed(model, name, 0);
    assert_eq!(model.verdict(retry).await, Verdict::Duplicate { of: offset });
    let other = Effect { payload_hash: 78, ..keyed(model, name, 0) };
    assert_eq!(model.verdict(other).await, Verdict::Invalid(InvalidEffect::PayloadMismatch));
}

async fn commit(model: &mut Model, name: &str, retention_ms: u64) -> Offset {
    let effect = keyed(model, name, retention_ms);
    model.commit(effect).await
}

#[test]
fn each_key_is_remembered_for_its_time_also_when_the_index_is_rebuilt() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        let effects = vec![keyed(&mut model, "former", 7 * DAY_MS)];
        let stored = Entry { engine: KEYS_IN_STATE - 1, effects, ..Entry::default() };
        model.journal.log().deliver(stored.encode()).expect("applied");
        let former = model.journal.applied().get();
        let day = commit(&mut model, "day", 0).await;
        let week = commit(&mut model, "week", 7 * DAY_MS).await;
        assert_eq!(
            model.journal.keys().count,
            1,
            "only the key of the former version stays in memory"
        );
        for step in 0..3 {
            for (name, offset) in [("former", former), ("day", day), ("week", week)] {
                assert_known(&mut model, name, offset).await;
            }
            model.checkpoint().await;
            model.journal.shutdown().await;
            if step == 1 {
                remove_all(&host, "/data/index");
            }
            model.journal = open(&host, on_disk(&host)).await;
        }
        model.pass(DAY_MS);
        assert_known(&mut model, "week", week).await;
        commit(&mut model, "former", 0).await;
        let again = commit(&mut model, "day", 0).await;
        model.checkpoint().await;
        assert_known(&mut model, "day", again).await;
        model.pass(6 * DAY_MS);
        let id = MessageId::new(SessionId(1), 1 << 40);
        assert_eq!(model.journal.lookup(id, Some(&key("week")), 77), Lookup::New);
        commit(&mut model, "week", 0).await;
    });
}

#[test]
fn merges_of_the_index_drop_expired_keys_and_no_others() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        let month = commit(&mut model, "month", 30 * DAY_MS).await;
        for day in 0..16 {
            for number in 0..100 {
                commit(&mut model, &format!("{day}-{number}"), 0).await;
            }
            model.checkpoint().await;
            model.pass(DAY_MS);
        }
        let files = host.files();
        let tables = files.list("/data/index".as_ref()).expect("the tables").into_iter();
        let length = |name| files.open(format!("/data/index/{name}").as_ref(), Open::Read)?.len();
        let bytes: u64 = tables.map(|name| length(name).expect("a table")).sum();
        assert!(bytes < 600 * 70, "the keys of 16 days take {bytes} bytes");
        assert_known(&mut model, "month", month).await;
    });
}

#[test]
fn a_replica_in_memory_removes_expired_keys_and_ships_the_others() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let in_memory = async || open(&host, options().with_incarnation(7)).await;
        let mut model = Model::new(in_memory().await, 1).await;
        let week = commit(&mut model, "week", 7 * DAY_MS).await;
        commit(&mut model, "day", 0).await;
        let other = in_memory().await;
        other.log().install(model.journal.log().snapshot()).expect("installed");
        model.journal = other;
        let keys = model.journal.keys();
        assert!(
            keys.count == 2 && (DAY_MS - 1000..=DAY_MS).contains(&keys.next_expiry_ms),
            "{keys:?}"
        );
        model.pass(DAY_MS);
        assert_eq!(model.journal.keys().count, 1);
        assert_known(&mut model, "week", week).await;
    });
}
