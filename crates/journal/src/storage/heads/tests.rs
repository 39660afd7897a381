use std::sync::Arc;

use bytes::Bytes;
use catga_host::Disk;

use super::*;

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
    let (key, gone) = (StreamName::new("r", "1"), StreamName::new("r", "2"));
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
