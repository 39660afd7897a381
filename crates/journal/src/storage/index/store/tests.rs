use std::collections::BTreeMap;
use std::path::Path;

use catga_host::Disk;

use super::*;
use crate::conformance::Random;
use crate::tests::full_disk::FullDisk;

/// Small, so that a few thousand keys make many blocks and every kind of merge.
const OPTIONS: Options = Options {
    merge_bytes_min: 20_000,
    merge_factor: 1,
    tier_bytes: 5_000,
    block_bytes: 256,
    has_tallies: true,
    is_portable: false,
};

/// The first bytes of the keys that are counted, and of those that are overwritten.
const COUNTED: [u8; 2] = [1, 2];
const OVERWRITTEN: u8 = 9;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn open_on(files: Arc<dyn Files>, dir: &Path) -> (OrderedStore, Option<Bytes>) {
    let empty = Index::with_options(files, dir.join("store"), OPTIONS).expect("a directory");
    OrderedStore::open_with(empty, Arc::default()).expect("opens")
}

fn open(dir: &Path) -> (OrderedStore, Option<Bytes>) {
    open_on(Arc::new(Disk), dir)
}

async fn save(store: &OrderedStore) -> Result<(), SegmentError> {
    store.begin_save().await.expect("on disk").finish(Bytes::from("note")).await
}

/// Adds and deletes counted keys, and overwrites and deletes others, in `store` and in `model`.
fn write_random(store: &OrderedStore, model: &mut Model, random: &mut Random) {
    let offset = store.snapshot().offset().next();
    let mut batch = BTreeMap::new();
    for number in 0..random.below(60) as u8 {
        let sort_key = random.below(200) as u8;
        let prefix = COUNTED[usize::from(random.below(10) == 0)];
        let counted = [&[prefix, sort_key, number][..], &offset.0.to_be_bytes()].concat();
        let value = random.next().to_le_bytes().to_vec();
        let existing = model.range(counted.clone()..vec![OVERWRITTEN]).next();
        match (random.below(6), existing) {
            (0, _) => batch.insert(vec![OVERWRITTEN, sort_key], Some(value)),
            (1, _) => batch.insert(vec![OVERWRITTEN, sort_key], None),
            (2, Some((key, _))) => batch.insert(key.clone(), None),
            _ => batch.insert(counted, Some(value)),
        };
    }
    write(store, model, batch);
}

fn write(store: &OrderedStore, model: &mut Model, batch: BTreeMap<Vec<u8>, Option<Vec<u8>>>) {
    let mut changes = Changes::default();
    for (key, value) in batch {
        changes.push(&key, value.as_deref());
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }
    store.write(changes, store.snapshot().offset().next()).expect("written");
}

fn read(scan: &mut RangeScan, limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let entries = std::iter::from_fn(|| scan.next_entry().expect("readable"));
    entries.take(limit).map(|entry| (entry.key.to_vec(), entry.value.to_vec())).collect()
}

fn assert_equal(snapshot: &Snapshot, model: &Model, random: &mut Random) {
    for sort_key in 0..200 {
        let key = vec![OVERWRITTEN, sort_key];
        assert_eq!(
            snapshot.get(&key).expect("readable").as_deref(),
            model.get(&key).map(|it| &**it)
        );
    }
    for round in 0..8 {
        let from = if round < 4 { 0 } else { random.below(200) as u8 };
        let to = if round < 4 { 200 } else { random.below(200) as u8 };
        let prefix = COUNTED[round % 2];
        let is_within = |key: &[u8]| key[0] == prefix && (from..to).contains(&key[1]);
        let within = model.iter().filter(|(key, _)| is_within(key));
        let mut expected: Vec<_> =
            within.map(|(key, it)| (key[1..].to_vec(), it.clone())).collect();

        let range = KeyRange { prefix: vec![prefix], from: vec![from], to: vec![to] };
        assert_eq!(snapshot.count(&range).expect("readable"), expected.len() as u64);
        for direction in [Direction::Ascending, Direction::Descending] {
            let skip = random.below(expected.len() + 2);
            let mut scan = snapshot.scan(range.clone(), direction, skip as u64).expect("readable");
            let wanted: Vec<_> = expected.iter().skip(skip).take(50).cloned().collect();
            assert_eq!(read(&mut scan, 50), wanted, "{direction:?} after {skip}");
            let scan = snapshot.scan(range.clone(), direction, 0).expect("readable");
            assert_seeks(scan, direction, &expected, random);
            let scan = snapshot.scan(range.clone(), direction, 0).expect("readable");
            assert_drops(scan, &expected);
            expected.reverse();
        }
    }
}

/// Reads `scan` while it drops most values. It must return the others of `expected`, and count the rest.
fn assert_drops(mut scan: RangeScan, expected: &[(Vec<u8>, Vec<u8>)]) {
    let is_rejected = |value: &[u8]| value[0] >= 32;
    let mut seen = Vec::new();
    while let Some(key) = scan.key() {
        seen.push((key.to_vec(), scan.value().to_vec()));
        scan.drop_rejected(is_rejected);
        scan.advance().expect("readable");
    }
    assert_eq!(seen.len() as u64 + scan.dropped(), expected.len() as u64);
    seen.retain(|(_, value)| !is_rejected(value));
    assert!(seen.iter().eq(expected.iter().filter(|(_, value)| !is_rejected(value))));
}

/// Moves `scan` through `unread` by steps, and by seeks to keys that are near or far, passed or absent.
fn assert_seeks(
    mut scan: RangeScan,
    direction: Direction,
    mut unread: &[(Vec<u8>, Vec<u8>)],
    random: &mut Random,
) {
    while let Some((key, value)) = unread.first() {
        assert_eq!((scan.key(), scan.value()), (Some(&key[..]), &value[..]), "{direction:?}");
        if random.below(3) == 0 {
            scan.advance().expect("readable");
            unread = &unread[1..];
            continue;
        }
        let reach = unread.len().min(1 << random.below(9));
        let mut target = unread[random.below(reach)].0.clone();
        target.truncate(1 + random.below(2 * target.len()));
        scan.seek(&target).expect("readable");
        let passed = unread.partition_point(|(key, _)| match direction {
            Direction::Ascending => *key < target,
            Direction::Descending => *key >= target,
        });
        unread = &unread[passed..];
    }
    assert_eq!(scan.key(), None);
}

#[tokio::test]
async fn reads_equal_those_of_a_map_through_saves_and_restarts() {
    for seed in 0..3 {
        let dir = tempfile::tempdir().expect("a directory");
        let mut random = Random::new(seed);
        let mut store = open(dir.path()).0;
        let mut model = Model::new();
        for round in 0..40 {
            for _ in 0..10 {
                write_random(&store, &mut model, &mut random);
            }
            // A write during a save is not part of that save.
            let saved_model = model.clone();
            let saved_snapshot = store.snapshot();
            let save = store.begin_save().await.expect("on disk");
            write_random(&store, &mut model, &mut random);
            save.finish(Bytes::from("note")).await.expect("saved");

            if round % 8 == 7 {
                assert_equal(&store.snapshot(), &model, &mut random);
                assert_equal(&saved_snapshot, &saved_model, &mut random);
                let note;
                (store, note) = open(dir.path());
                model = saved_model;
                assert_eq!(note, Some(Bytes::from("note")));
                assert_eq!(store.snapshot().offset(), saved_snapshot.offset());
                assert_equal(&store.snapshot(), &model, &mut random);
            }
        }
        assert!(model.len() > 4000, "too few keys for a jump");
    }
}

#[test]
fn a_store_in_memory_has_few_runs_and_drops_what_is_deleted() {
    let store = OrderedStore::in_memory();
    let mut random = Random::new(1);
    let mut model = Model::new();
    for _ in 0..400 {
        write_random(&store, &mut model, &mut random);
    }
    assert_equal(&store.snapshot(), &model, &mut random);
    assert!(store.snapshot().layers.len() <= 12);

    let all = model.keys().map(|key| (key.clone(), None)).collect();
    write(&store, &mut model, all);
    assert!(store.snapshot().unsaved_bytes() < 4000, "{:?}", store.snapshot());
}

#[tokio::test]
async fn a_scan_jumps_over_deleted_and_skipped_keys_without_reading_their_blocks() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(dir.path()).0;
    let mut model = Model::new();
    let key = |number: u32| [&[1][..], &number.to_be_bytes()].concat();
    write(&store, &mut model, (0..30_000).map(|number| (key(number), Some(Vec::new()))).collect());
    save(&store).await.expect("saved");
    write(&store, &mut model, (0..29_000).map(|number| (key(number), None)).collect());

    // The binary search passes the middle of the table and of its upper half, but nothing in its second quarter.
    damage(dir.path(), |length| length / 4);
    let snapshot = store.snapshot();
    let range = KeyRange { prefix: vec![1], from: Vec::new(), to: vec![u8::MAX] };
    assert_eq!(snapshot.count(&range).expect("readable"), 1000);
    let mut scan = snapshot.scan(range, Direction::Ascending, 7).expect("readable");
    assert_eq!(read(&mut scan, 1)[0].0, 29_007_u32.to_be_bytes());
}

/// A store in `dir` with one table of 3,000 keys.
async fn numbered(dir: &Path, cache: &Arc<BlockCache>, value: u8) -> OrderedStore {
    let empty = Index::with_options(Arc::new(Disk), dir.join("store"), OPTIONS);
    let opened = OrderedStore::open_with(empty.expect("a directory"), Arc::clone(cache));
    let store = opened.expect("opens").0;
    let changes =
        (0..3000_u16).map(|number| (number.to_be_bytes().to_vec(), Some(vec![value; 50])));
    write(&store, &mut Model::new(), changes.collect());
    save(&store).await.expect("saved");
    store
}

#[tokio::test]
async fn a_seek_reads_none_of_the_blocks_that_it_passes() {
    let dir = tempfile::tempdir().expect("a directory");
    let snapshot = numbered(dir.path(), &Arc::default(), 1).await.snapshot();
    damage(dir.path(), |length| length / 2);
    let all = KeyRange { prefix: Vec::new(), from: Vec::new(), to: vec![u8::MAX] };
    let cases = [(Direction::Ascending, 2900_u16, 2900_u16), (Direction::Descending, 100, 99)];
    for (direction, target, found) in cases {
        let mut scan = snapshot.scan(all.clone(), direction, 0).expect("readable");
        scan.seek(&target.to_be_bytes()).expect("readable");
        assert_eq!(scan.key(), Some(&found.to_be_bytes()[..]));

        let mut scan = snapshot.scan(all.clone(), direction, 0).expect("readable");
        assert!((0..3000).any(|_| scan.advance().is_err()), "steps meet the damage");
    }
}

#[tokio::test]
async fn a_block_that_was_read_twice_is_cached_for_its_own_store() {
    let cache = Arc::default();
    for value in [1, 2] {
        let dir = tempfile::tempdir().expect("a directory");
        let snapshot = numbered(dir.path(), &cache, value).await.snapshot();
        let get = |number: u16| snapshot.get(&number.to_be_bytes());
        for number in [2000, 7, 7] {
            get(number).expect("readable");
        }
        std::fs::write(super::super::table_path(&dir.path().join("store"), TableName(1)), [])
            .expect("emptied");
        assert_eq!(get(7).expect("cached"), Some(vec![value; 50].into()));
        assert!(get(2000).expect_err("not cached").is_loss());
    }
}

#[tokio::test]
async fn a_store_with_the_tables_of_earlier_releases_is_continued() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut random = Random::new(3);
    let mut model = Model::new();
    for is_portable in [true, false] {
        let options = Options { is_portable, ..OPTIONS };
        let empty = Index::with_options(Arc::new(Disk), dir.path().join("store"), options);
        let opened = OrderedStore::open_with(empty.expect("a directory"), Arc::default());
        let store = opened.expect("opens").0;
        for _ in 0..10 {
            write_random(&store, &mut model, &mut random);
            save(&store).await.expect("saved");
            assert_equal(&store.snapshot(), &model, &mut random);
        }
    }
}

/// Flips a bit in the only table of the store in `dir`, at the place that `at` computes from its length.
fn damage(dir: &Path, at: impl Fn(usize) -> usize) {
    let path = super::super::table_path(&dir.join("store"), TableName(1));
    let mut bytes = std::fs::read(&path).expect("a table");
    let at = at(bytes.len());
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("written");
}

#[tokio::test]
async fn damage_is_an_error_of_the_read_or_empties_the_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = open(dir.path()).0;
    write(&store, &mut Model::new(), [(vec![1], Some(vec![7; 100]))].into());
    save(&store).await.expect("saved");

    damage(dir.path(), |_| 150);
    assert!(open(dir.path()).0.snapshot().get(&[1]).expect_err("damaged").is_loss());
    damage(dir.path(), |_| 3);
    let (store, note) = open(dir.path());
    assert_eq!((store.snapshot().offset(), note), (Offset::ZERO, None));

    store.clear().await.expect("cleared");
    assert_eq!(Disk.list(&dir.path().join("store")).expect("listed"), [""; 0]);
}

#[tokio::test]
async fn a_save_on_a_full_disk_loses_nothing_and_the_next_one_covers_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let disk = Arc::new(FullDisk::new(0));
    let store = open_on(disk.clone(), dir.path()).0;
    let mut random = Random::new(2);
    let mut model = Model::new();
    let mut failures = 0;
    for room in (0..40).map(|step| step * 100) {
        write_random(&store, &mut model, &mut random);
        disk.set_room(room);
        failures += u32::from(save(&store).await.is_err());
    }
    assert!(failures > 5, "{failures}");
    assert_equal(&store.snapshot(), &model, &mut random);

    disk.set_room(u64::MAX);
    save(&store).await.expect("saved");
    assert_eq!(store.snapshot().unsaved_bytes(), 0);
    assert_equal(&open(dir.path()).0.snapshot(), &model, &mut random);
}

/// Saves one table for each of `sizes`, with that many counted keys.
async fn save_tables(store: &OrderedStore, model: &mut Model, sizes: &[u16]) {
    for (table, size) in (0_u8..).zip(sizes) {
        let key = |number: u16| {
            [&[COUNTED[0], (number % 200) as u8, table][..], &number.to_be_bytes()].concat()
        };
        write(store, model, (0..*size).map(|number| (key(number), Some(vec![table; 8]))).collect());
        save(store).await.expect("saved");
    }
}

/// Counts a range until a merge is due, at most 10,000 times. Returns whether it is.
fn read_until_merge(store: &OrderedStore) -> bool {
    let snapshot = store.snapshot();
    let range = KeyRange { prefix: vec![COUNTED[0]], from: vec![7], to: vec![8] };
    (0..10_000).any(|_| {
        snapshot.count(&range).expect("readable");
        snapshot.needs_merge()
    })
}

#[tokio::test]
async fn tables_that_are_read_often_are_merged_in_steps() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, _) = open(dir.path());
    let mut model = Model::new();
    save_tables(&store, &mut model, &[1500, 1500, 1500]).await;
    assert_eq!(store.snapshot().layers.len(), 3);
    assert!(!store.snapshot().needs_merge());

    let mut saves = 0;
    while read_until_merge(&store) {
        save(&store).await.expect("saved");
        saves += 1;
        assert!(saves < 100, "the merges end");
    }
    assert!(saves > 2, "no save merges more than its budget");
    assert_eq!(store.snapshot().layers.len(), 1);
    let all = KeyRange { prefix: Vec::new(), from: Vec::new(), to: vec![u8::MAX] };
    let mut scan = store.snapshot().scan(all, Direction::Ascending, 0).expect("readable");
    assert_eq!(read(&mut scan, usize::MAX), Vec::from_iter(model));
}

#[tokio::test]
async fn no_reads_rewrite_a_large_table_for_a_small_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let (store, _) = open(dir.path());
    save_tables(&store, &mut Model::new(), &[5000, 10]).await;
    assert_eq!(store.snapshot().layers.len(), 2);
    assert!(!read_until_merge(&store));
}

#[tokio::test]
async fn a_large_table_takes_about_half_the_memory_for_a_key_and_finds_each() {
    use crate::storage::index::bloom_filter::hash;
    use crate::storage::index::builder::{LARGE_TABLE_KEYS, TableBuilder};

    let dir = tempfile::tempdir().expect("a directory");
    let index = Index::with_options(Arc::new(Disk), dir.path().into(), OPTIONS).expect("opens");
    let keys = || (0..2000_u64).map(u64::to_be_bytes);
    let mut sizes = Vec::new();
    for planned in [LARGE_TABLE_KEYS, LARGE_TABLE_KEYS + 1] {
        let mut builder = TableBuilder::create(&index.dir, planned).expect("created");
        keys().for_each(|key| builder.push(&key, Some(b"value")));
        let table = builder.finish(&index.dir).await.expect("written").expect("not empty");
        for key in keys() {
            assert_eq!(table.get(&key, hash(&key)).expect("read"), Some(Some("value".into())));
        }
        sizes.push((table.footer.filter_bytes, table.footer.len()));
    }
    assert!(sizes[1].0 * 10 < sizes[0].0 * 6 && sizes[1].1 * 3 < sizes[0].1, "{sizes:?}");
}

#[tokio::test]
async fn the_filter_of_a_large_table_stays_in_its_file() {
    use crate::storage::index::bloom_filter::hash;
    use crate::storage::index::builder::{LARGE_TABLE_KEYS, TableBuilder};
    use crate::storage::index::table::Table;
    use crate::storage::index::table_filter::StoredFilter;

    let dir = tempfile::tempdir().expect("a directory");
    let index = Index::with_options(Arc::new(Disk), dir.path().into(), OPTIONS).expect("opens");
    let mut builder = TableBuilder::create(&index.dir, LARGE_TABLE_KEYS + 1).expect("created");
    (0..2000_u64).for_each(|number| builder.push(&number.to_be_bytes(), Some(b"value")));
    let written = builder.finish(&index.dir).await.expect("written").expect("not empty");
    let opened = Table::open(&index.dir, written.name).expect("opens");
    for table in [&*written, &opened] {
        assert!(matches!(table.filter, StoredFilter::InFile { .. }));
        for number in 0..4000_u64 {
            let key = number.to_be_bytes();
            let block = table.block_for(&key, hash(&key), |_| false);
            assert_eq!(block.is_some(), number < 2000, "{number}");
            assert_eq!(table.block_for(&key, hash(&key), |_| true), table.footer.block_with(&key));
        }
    }
}
