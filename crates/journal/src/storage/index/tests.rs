use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Disk, Files, Open};
use tempfile::TempDir;

use super::table::Table;
use super::table_filter::{StoredFilter, TableFilter};
use super::verify::verify;
use super::{Index, Options, tiers};
use crate::conformance::Random;
use crate::storage::segment::SegmentError;
use crate::tests::full_disk::FullDisk;

/// Small, so that a few thousand keys trigger every kind of merge.
const OPTIONS: Options = Options {
    merge_bytes_min: 20_000,
    merge_factor: 1,
    tier_bytes: 20_000,
    block_bytes: 16 << 10,
    has_tallies: false,
    is_portable: true,
};

type Model = BTreeMap<Bytes, Option<Bytes>>;

struct Fixture {
    dir: TempDir,
    files: Arc<dyn Files>,
}

impl Fixture {
    fn new() -> Self {
        Self::on(Arc::new(Disk))
    }

    fn on(files: Arc<dyn Files>) -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), files }
    }

    fn dir(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    fn empty(&self) -> Index {
        let made = Index::with_options(Arc::clone(&self.files), self.dir(), OPTIONS);
        made.expect("a directory")
    }

    fn reopen(&self, index: &Index) -> Result<Index, SegmentError> {
        self.empty().with_tables(&index.tables())
    }

    fn errors(&self, index: &Index) -> Vec<String> {
        let reports = verify(Arc::clone(&self.files), self.dir(), &index.tables()).into_iter();
        reports.filter_map(|(_, found)| Some(found.err()?.to_string())).collect()
    }

    fn names(&self) -> Vec<String> {
        Disk.list(self.dir.path()).expect("names")
    }
}

fn key(number: usize) -> Bytes {
    Bytes::from(format!("order-{number}"))
}

fn batch(random: &mut Random, keys: usize, count: usize) -> Model {
    let mut change = || {
        let length = if random.below(500) == 0 { 40_000 } else { random.below(80) };
        let value = (random.below(4) > 0).then(|| Bytes::from(vec![random.next() as u8; length]));
        (key(random.below(keys)), value)
    };
    (0..count).map(|_| change()).collect()
}

async fn with(index: &Index, batch: &Model) -> Index {
    index.with_changes(batch.clone().into_iter().collect()).await.expect("changed")
}

fn check(index: &Index, model: &Model, keys: usize) {
    for number in 0..keys {
        let expected = model.get(&key(number)).cloned().flatten();
        assert_eq!(index.get(&key(number)).expect("readable"), expected, "{number}");
    }
    assert_eq!(index.get(b"").expect("readable"), None);
    assert_eq!(index.get(b"zzz").expect("readable"), None);
}

#[tokio::test]
async fn index_equals_a_map_across_merges_and_restarts() {
    const KEYS: usize = 3000;
    for seed in 0..2 {
        let fixture = Fixture::new();
        let mut random = Random::new(seed);
        let mut index = fixture.empty();
        let mut model = Model::new();
        let mut sliced = false;
        for round in 0..60 {
            let count = 1 + random.below(400);
            let batch = batch(&mut random, KEYS, count);
            let before = model.clone();
            let old = index.clone();
            model.extend(batch.clone());
            index = with(&old, &batch).await;
            let running = index.dir.take_merge();
            sliced |= running.is_some();
            index.dir.set_merge(running);
            index.remove_others(&index.tables()).expect("removed");
            assert!(
                fixture.names().len() <= index.tables().len() + 1,
                "only the tables and the output of a running merge have files"
            );
            if round % 15 == 14 {
                check(&index, &model, KEYS);
                check(&old, &before, KEYS);
                assert_eq!(fixture.errors(&index), [""; 0]);
            }
            if random.below(8) == 0 {
                index = fixture.reopen(&index).expect("opened");
                index.remove_others(&index.tables()).expect("removed");
                assert_eq!(fixture.names().len(), index.tables().len());
            }
        }
        check(&index, &model, KEYS);
        assert!(sliced, "seed {seed}: no merge took more than one change");
        assert!(index.tables().len() <= 12, "seed {seed}: {} tables", index.tables().len());
    }
}

#[tokio::test]
async fn a_large_merge_advances_and_ends_between_changes() {
    const KEYS: usize = 3000;
    let fixture = Fixture::new();
    let mut random = Random::new(1);
    let mut index = fixture.empty();
    let mut model = Model::new();
    let mut has_ended = false;
    for _ in 0..60 {
        let batch = batch(&mut random, KEYS, 200);
        model.extend(batch.clone());
        let changed = index.with_changes_expiring(batch.into_iter().collect(), &|_, _| false).await;
        index = changed.expect("changed");
        index.remove_others(&index.tables()).expect("removed");
        if let Some(merged) = index.continue_merge(&|_, _| false).await.expect("merged") {
            assert!(merged.tables.len() < index.tables.len());
            index = merged;
            has_ended = true;
        }
    }
    assert!(has_ended && index.tables.len() < 30, "{} tables", index.tables.len());
    check(&fixture.reopen(&index).expect("opens"), &model, KEYS);
    assert_eq!(fixture.errors(&index), Vec::<String>::new());
}

#[tokio::test]
async fn compaction_bounds_tables_and_write_amplification() {
    let fixture = Fixture::new();
    // The ratio of a change to these limits is that of 100,000 keys to the default ones.
    let options =
        Options { merge_bytes_min: 24_000, merge_factor: 8, tier_bytes: 6_000, ..OPTIONS };
    let mut index =
        Index::with_options(Arc::clone(&fixture.files), fixture.dir(), options).expect("empty");
    let mut most = 0;
    let mut changed = 0;
    let mut written = 0;
    for round in 0..250 {
        let keys = (0..100).map(|number| (key(number * 250 + round), Some(key(round))));
        let before = index.tables();
        index = with(&index, &keys.collect()).await;
        most = most.max(index.tables().len());
        let size = |name| Disk.open(&index.dir.path(name), Open::Read)?.len();
        for name in index.tables() {
            if !before.contains(&name) {
                written += size(name).expect("a file");
            }
        }
        changed += 100 * 25;
    }
    assert!(most <= 12, "{most} tables");
    assert!(written < changed * 12, "{written} bytes for {changed}");
    assert!(
        (0..25_000).step_by(7).all(|number| index.get(&key(number)).expect("readable").is_some())
    );
}

#[tokio::test]
async fn deletions_are_dropped_by_a_full_merge() {
    let fixture = Fixture::new();
    let keys = |value: Option<Bytes>| (0..400).map(|number| (key(number), value.clone())).collect();
    let some = Some(Bytes::from_static(b"value"));
    let mut index = fixture.empty();
    for value in [some.clone(), None, some, None] {
        index = with(&index, &keys(value)).await;
    }
    assert_eq!(index.tables().len(), 0, "nothing is left to keep");
    assert_eq!(index.get(&key(3)).expect("readable"), None);
    assert_eq!(with(&index, &keys(None)).await.tables().len(), 0);
}

#[tokio::test]
async fn a_table_that_would_be_merged_at_once_is_never_written() {
    let fixture = Fixture::new();
    let options = Options { merge_bytes_min: u64::MAX, ..OPTIONS };
    let index = Index::with_options(Arc::clone(&fixture.files), fixture.dir(), options);
    let mut index = index.expect("a directory");
    for number in 0..16 {
        index = with(&index, &[(key(number), Some(vec![0; 10_000].into()))].into()).await;
    }
    assert_eq!(index.tables().len(), 1);
    assert_eq!(fixture.names().len(), 16 + 3 + 1);
}

#[tokio::test]
async fn deletions_do_not_pile_up_above_a_large_table() {
    let fixture = Fixture::new();
    let kept = (0..20_000).map(|number| (key(number), Some(key(number))));
    let mut index = with(&fixture.empty(), &kept.collect()).await;
    // These sort among the kept keys.
    let brief = |round: usize| (0..20).map(move |it| Bytes::from(format!("order-{it}/{round}")));
    for round in 1..=40 {
        let mut batch: Model = brief(round).map(|name| (name, Some(key(0)))).collect();
        batch.extend(brief(round - 1).map(|name| (name, None)));
        // Of the keys that no table has, a filter lets some pass.
        batch.extend((100..400).flat_map(brief).map(|name| (name, None)));
        batch.insert(key(round), None);
        index = with(&index, &batch).await;
    }
    let (large, newer) = index.tables.split_last().expect("tables");
    assert_eq!(large.footer.count, 20_000, "no merge has reached it");
    let changes: u64 = newer.iter().map(|table| table.footer.count).sum();
    assert!(changes <= 40 + 3 * 40, "{changes} changes");
    for number in 0..50 {
        let expected = (!(1..=40).contains(&number)).then(|| key(number));
        assert_eq!(index.get(&key(number)).expect("readable"), expected);
    }
    for name in (0..40).flat_map(brief) {
        assert_eq!(index.get(&name).expect("readable"), None);
    }
}

#[tokio::test]
async fn indexes_in_one_directory_use_distinct_names() {
    let fixture = Fixture::new();
    let index = with(&fixture.empty(), &Model::from([(key(1), Some(key(2)))])).await;
    for other in [fixture.empty(), index.new_empty()] {
        assert_eq!(other.get(&key(1)).expect("readable"), None);
        let other = with(&other, &Model::from([(key(1), Some(key(3)))])).await;
        assert_eq!(other.get(&key(1)).expect("readable"), Some(key(3)));
    }
    assert_eq!(index.get(&key(1)).expect("readable"), Some(key(2)));
    assert_eq!(fixture.names().len(), 3);
}

#[tokio::test]
async fn corrupt_table_is_reported_and_renamed() {
    let fixture = Fixture::new();
    let keys = (0..2000).map(|number| (key(number), Some(key(number))));
    let index = with(&fixture.empty(), &keys.collect()).await;
    let name = index.tables()[0];
    let path = index.dir.path(name);
    let flip = |at: u64| {
        let file = Disk.open(&path, Open::Write).expect("a file");
        let mut byte = [0];
        file.read_at(&mut byte, at).expect("there");
        file.write_at(&[byte[0] ^ 1], at).expect("written");
    };
    let length = Disk.open(&path, Open::Read).expect("a file").len().expect("a length");
    let (second, end) = index.tables[0].footer.block_range(1);
    // The header, the filter, the footer and the trailer.
    for at in [20, index.tables[0].footer.blocks_end + 100, length - 100, length - 33] {
        flip(at);
        let error = fixture.reopen(&index).expect_err("corrupt").to_string();
        assert!(error.contains(&format!("{} is corrupt at byte", path.display())), "{error}");
        assert_eq!(fixture.errors(&index), [error]);
        flip(at);
    }
    flip(end - 20);
    let again = fixture.reopen(&index).expect("blocks are not read");
    let found = (0..2000).filter_map(|number| again.get(&key(number)).err());
    let errors: Vec<_> = found.map(|error| error.to_string()).collect();
    let expected = format!("{} is corrupt at byte {second}", path.display());
    assert!(errors.len() > 100 && errors.iter().all(|error| error.contains(&expected)));
    let error = fixture.reopen(&index).expect_err("it lost its name");
    assert!(error.is_not_found() && error.to_string().contains(&path.display().to_string()));
    let next_name = index.new_empty();
    next_name.remove_others(&[]).expect("removed");
    assert_eq!(fixture.names(), [""; 0]);
}

#[tokio::test]
async fn index_is_unchanged_after_a_full_disk() {
    let disk = Arc::new(FullDisk::new(u64::MAX));
    let fixture = Fixture::on(disk.clone());
    let mut random = Random::new(5);
    let mut index = fixture.empty();
    let mut model = Model::new();
    let mut rejected = 0;
    for round in 0..60 {
        let batch = batch(&mut random, 1000, 200);
        disk.set_room(if round % 2 == 0 { random.below(60_000) as u64 } else { u64::MAX });
        match index.with_changes(batch.clone().into_iter().collect()).await {
            Ok(changed) => {
                model.extend(batch);
                index = changed;
            }
            Err(error) => {
                assert!(error.is_full(), "{error}");
                rejected += 1;
            }
        }
    }
    assert!(rejected > 3);
    check(&index, &model, 1000);
    check(&fixture.reopen(&index).expect("opened"), &model, 1000);
    assert_eq!(fixture.errors(&index), [""; 0]);
}

#[tokio::test]
async fn tier_that_exceeds_the_size_of_a_table_is_merged_in_parts() {
    let fixture = Fixture::new();
    let index = with(&fixture.empty(), &Model::from([(key(1), Some(key(1)))])).await;
    let real = &index.tables[0];
    let next_group = |gib: &[u64]| {
        let table = |gib: &u64| {
            let reader = real.reader.clone();
            let footer = real.footer.clone();
            let filter = StoredFilter::InMemory(TableFilter::spread(0));
            let name = real.name;
            let is_corrupt = false.into();
            let tallies = Vec::new();
            Arc::new(Table {
                name,
                reader,
                bytes: gib << 30,
                footer,
                filter,
                tallies,
                is_corrupt,
                searches: 0.into(),
            })
        };
        let tables: Vec<_> = gib.iter().map(table).collect();
        tiers::next_group(&tables, Options::default().tier_bytes, None)
    };
    assert_eq!(next_group(&[1, 1, 1, 1, 5]), Some(0..4));
    assert_eq!(next_group(&[5, 5, 5]), None);
    assert_eq!(next_group(&[5, 5, 5, 5]), Some(0..3));
    assert_eq!(next_group(&[3; 7]), Some(0..5));
    assert_eq!(next_group(&[14, 4, 4, 15]), Some(1..3));
    assert_eq!(next_group(&[9, 9, 9, 9]), None);
}

#[tokio::test]
async fn small_changes_do_not_rewrite_a_megabyte() {
    let fixture = Fixture::new();
    let empty = Index::empty(Arc::clone(&fixture.files), fixture.dir()).expect("a directory");
    let mut index = with(&empty, &Model::from([(key(0), Some(vec![7; 1 << 20].into()))])).await;
    let large = index.tables()[0];
    for number in 1..=4 {
        index = with(&index, &Model::from([(key(number), Some(key(number)))])).await;
    }
    assert_eq!(index.tables()[1..], [large]);
}
