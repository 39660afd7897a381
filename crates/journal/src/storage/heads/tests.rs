use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catga_engine::Effect;
use catga_host::Disk;

use super::*;
use crate::conformance::Random;
use crate::conformance::effects::event;

fn head(offset: u64) -> Option<RecordHead> {
    Some(RecordHead { offset: Offset(offset), value: Bytes::from(offset.to_string()) })
}

fn found(heads: &Heads, key: &StreamName) -> Option<RecordHead> {
    match heads.record(key) {
        RecordLookup::Found(head) => head,
        RecordLookup::InIndex(index) => record_head(&index, key).expect("a disk that reads"),
    }
}

#[tokio::test]
async fn record_is_found_in_memtables_and_index() {
    let dir = tempfile::tempdir().expect("a directory");
    let index = Index::empty(Arc::new(Disk), dir.path().to_owned()).expect("an index");
    let mut heads = Heads::on_disk(index.clone());
    let key = StreamName::new("r", "1");
    let gone = StreamName::new("r", "2");
    assert_eq!(found(&heads, &key), None);
    heads.put_record(&key, head(1));
    heads.put_record(&gone, head(1));
    assert_eq!(found(&heads, &key), head(1), "in the active memtable");
    let first = heads.freeze();
    assert_eq!(found(&heads, &key), head(1), "in a frozen memtable");
    heads.put_record(&gone, None);
    assert_eq!(found(&heads, &gone), None, "deleted in the active memtable");
    let second = heads.freeze();
    assert_eq!(found(&heads, &gone), None, "deleted in the newer frozen memtable");
    let changes = Memtable::merge(&[&*first, &*second]);
    heads.replace_frozen(2, index.with_changes(changes).await.expect("a table"));
    assert_eq!(found(&heads, &key), head(1), "in the index");
    assert_eq!(found(&heads, &gone), None);
    heads.put_record(&key, head(2));
    assert_eq!(found(&heads, &key), head(2), "newer than the index");
}

#[tokio::test]
async fn idempotency_key_is_found_in_its_entry_in_memtables_and_in_the_index() {
    let dir = tempfile::tempdir().expect("a directory");
    let index = Index::empty(Arc::new(Disk), dir.path().to_owned()).expect("an index");
    let mut heads = Heads::on_disk(index.clone());
    let [key, other] = ["a", "b"].map(|key| IdempotencyKey { scope: "s".into(), key: key.into() });
    let effects = [None, Some(&key), Some(&other), Some(&key)]
        .map(|key| Effect { key: key.cloned(), ..Effect::default() });
    let entry = Entry { effects: effects.to_vec(), ..Entry::default() };
    let head = KeyHead { offset: Offset(7), expires_ms: 9, ..KeyHead::default() };
    let found = |heads: &Heads| (heads.get_entry_key(2, &other), heads.get_entry_key(3, &key));
    heads.prefetch(&entry).expect("a disk that reads");
    assert_eq!(found(&heads), (None, None));
    heads.put_entry_key(1, &key, head);
    assert_eq!(found(&heads), (None, Some(head)), "from an earlier effect of the entry");
    let frozen = heads.freeze();
    heads.prefetch(&entry).expect("a disk that reads");
    assert_eq!(found(&heads), (None, Some(head)), "in a frozen memtable");
    assert_eq!(heads.recent_key(KeyDigest::of(&key)), Some(head));
    let index = index.with_changes(Memtable::merge(&[&*frozen])).await.expect("a table");
    heads.replace_frozen(1, index);
    heads.prefetch(&entry).expect("a disk that reads");
    assert_eq!(found(&heads), (None, Some(head)), "in the index");
}

#[tokio::test]
async fn rising_names_skip_the_index_and_every_stream_is_still_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut index = Index::empty(Arc::new(Disk), dir.path().to_owned()).expect("an index");
    let mut heads = Heads::on_disk(index.clone());
    let mut random = Random::new(1);
    let mut versions = BTreeMap::<String, u64>::new();
    let is_skipped = |heads: &Heads, name: &str| {
        let older = heads.older.as_ref().expect("it is on disk");
        older.vacant.contains(&StreamName::from_stored(name))
    };
    for round in 0..6 {
        for number in round * 2000..(round + 1) * 2000 {
            // Three of the categories are neighbours of `order/` in the index.
            let name = match random.below(12) {
                0 => format!("order/{:06}", random.below(number + 1)),
                1 => format!("order-line/{}", random.below(3000)),
                2 => format!("orders/{}", random.below(3000)),
                3 => "order".to_owned(),
                _ => format!("order/{number:06}"),
            };
            let stream = StreamName::from_stored(name.as_str());
            let effect = Effect { events: vec![event(&name, 0)], ..Effect::default() };
            heads.prefetch(&Entry { effects: vec![effect], ..Entry::default() }).expect("it reads");
            let former = heads.append(&stream, Offset(1), AttemptId::default());
            let version = versions.entry(name).or_default();
            assert_eq!(former.version, *version, "{stream}");
            *version += 1;
        }
        assert!(is_skipped(&heads, "order/999999"), "in round {round}");
        assert!(!is_skipped(&heads, "other/1"));
        let frozen = heads.freeze();
        index = index.with_changes(Memtable::merge(&[&*frozen])).await.expect("a table");
        heads.replace_frozen(1, index.clone());
    }
}

#[test]
fn the_digest_of_a_key_is_that_of_earlier_releases() {
    let key = IdempotencyKey { scope: "ann\norder.place".to_owned(), key: "a-1".to_owned() };
    let digest = 0x8c3b5f3f_8e12cca9_d4b16f6b_72e4b14f_u128.to_be_bytes();
    assert_eq!(KeyDigest::of(&key).key()[..], [b"k", &digest[..]].concat());
}
