//! Pages over a history that is partly on disk, partly being written there and partly in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, Fault};
use catga_vocabulary::{Offset, StreamName};

use super::backups::noise;
use super::replica::options;
use super::scripted::{ScriptedLog, scripted_replica_on};
use crate::conformance::effects::{append, open_session};
use crate::conformance::{JournalHarness, Random, journal_4_pages_in_both_directions_agree};
use crate::{DiskOptions, Filter, Journal, PAGE_BYTES, Replica};

/// A journal on disk that makes a checkpoint after each few commits.
struct OnDisk(Arc<VirtualHost>);

impl JournalHarness for OnDisk {
    fn host(&self) -> Arc<dyn Host> {
        self.0.clone()
    }

    async fn open(&mut self) -> Arc<dyn Journal> {
        let journal = on_disk(&self.0).await;
        let log = Arc::downgrade(&journal);
        let applied = Arc::clone(&journal);
        let checkpoints = async move {
            for due in [100, 101, 230, 231, 500] {
                applied.applied().reach(Offset(due)).await;
                if let Some(journal) = log.upgrade() {
                    journal.log().checkpoint().await.expect("a checkpoint");
                }
            }
        };
        drop(self.0.spawn("checkpoints", Box::pin(checkpoints)));
        journal
    }
}

async fn on_disk(host: &Arc<VirtualHost>) -> Arc<Replica<ScriptedLog>> {
    let disk = DiskOptions::new(host.files(), "/data".into());
    let options = options().with_incarnation(7).with_disk(disk);
    scripted_replica_on(host.clone() as Arc<dyn Host>, options).await.expect("a new disk")
}

#[test]
fn pages_continue_across_checkpoints() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let passed = journal_4_pages_in_both_directions_agree(OnDisk(host)).await;
        passed.unwrap_or_else(|violation| panic!("{violation}"));
    });
}

/// Commits `count` events to the stream `long`, and as many to `other` between them.
async fn long_stream(journal: &dyn Journal, count: u64) {
    let session = open_session(journal, 1).await.unwrap();
    let mut pending = Vec::new();
    for sequence in 1..=2 * count {
        let stream = ["long", "other"][sequence as usize % 2];
        pending.push(journal.commit(append(session, sequence, stream)));
        if pending.len() == 500 || sequence == 2 * count {
            for pending in pending.drain(..) {
                pending.await.unwrap();
            }
        }
    }
}

/// Returns a function that tells the number of reads from the disk since this call.
fn count_reads(host: &VirtualHost) -> impl Fn() -> u64 {
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    // Matches no call, and sees each.
    host.disk().fail(Fault::of(Call::Read).every().on(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        false
    }));
    move || count.load(Ordering::Relaxed)
}

#[test]
fn each_page_of_a_long_stream_passes_few_events() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        const EVENTS: u64 = 6_000;
        let journal = on_disk(&host).await;
        long_stream(&*journal, EVENTS).await;
        journal.log().checkpoint().await.expect("a checkpoint");
        let stream = StreamName::from_stored("long");
        let reads = count_reads(&host);
        let mut after = Offset::ZERO;
        let mut most = 0;
        let mut events = 0;
        while after < journal.applied().get() {
            let before = reads();
            let page = journal.stream_page(&stream, after, 50).await.unwrap();
            assert_eq!(page.events.first().map_or(events + 1, |it| it.meta.version), events + 1);
            assert!(after > Offset::ZERO || page.events.len() == 50, "the first page is full");
            if after > Offset::ZERO {
                most = most.max(reads() - before);
            }
            events += page.events.len() as u64;
            after = page.upto;
        }
        assert_eq!(events, EVENTS);
        // One read has many records.
        assert!((5..20).contains(&most), "a page took {most} reads");
        let mut before = Offset(u64::MAX);
        let mut most = 0;
        while before > Offset(1) {
            let start = reads();
            before = journal.stream_page_before(&stream, before, 50).await.unwrap().upto;
            most = most.max(reads() - start);
        }
        assert!((1..20).contains(&most), "a page back took {most} reads");
    });
}

#[test]
fn pages_of_large_events_read_each_of_them_only_a_few_times() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        const EVENTS: u64 = 120;
        let journal = on_disk(&host).await;
        let session = open_session(&*journal, 1).await.unwrap();
        let mut random = Random::new(1);
        for sequence in 1..=EVENTS {
            let mut effect = append(session, sequence, "large");
            // Compressed zeros would fit into few reads.
            effect.events[0].payload = noise(&mut random, PAGE_BYTES / 4).into();
            journal.commit(effect).await.unwrap();
        }
        journal.log().checkpoint().await.expect("a checkpoint");
        let stream = StreamName::from_stored("large");
        let reads = count_reads(&host);

        // Backwards, each event is read about once.
        let mut before = Offset(u64::MAX);
        while before > Offset(1) {
            before = journal.stream_page_before(&stream, before, 1000).await.unwrap().upto;
        }
        let backwards = reads();

        let mut after = Offset::ZERO;
        let mut versions = Vec::new();
        while after < journal.applied().get() {
            let page = journal.stream_page(&stream, after, 1000).await.unwrap();
            versions.extend(page.events.iter().map(|event| event.meta.version));
            after = page.upto;
        }
        let forwards = reads() - backwards;
        assert_eq!(versions, Vec::from_iter(1..=EVENTS));
        assert!((1..=3 * backwards).contains(&forwards), "{forwards} reads, {backwards} backwards");
    });
}

#[tokio::test]
async fn pages_from_the_end_of_a_growing_stream_leave_those_from_its_beginning_long() {
    let journal = super::replica::memory(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    let stream = StreamName::from_stored("long");
    const EVENTS: u64 = 3_000;
    for sequence in 1..=EVENTS {
        journal.commit(append(session, sequence, "long")).await.unwrap();
        if sequence % 100 == 0 {
            journal.stream_page_before(&stream, Offset(u64::MAX), 600).await.unwrap();
        }
    }
    // The first time adds landmarks, at which the pages of the second one end.
    for _ in 0..2 {
        let mut after = Offset::ZERO;
        let mut pages = Vec::new();
        while after < journal.applied().get() {
            let page = journal.stream_page(&stream, after, 1000).await.unwrap();
            pages.push(page.events.len());
            after = page.upto;
        }
        assert_eq!(pages.iter().sum::<usize>() as u64, EVENTS);
        assert!(pages.len() <= 7, "{pages:?}");
    }
}

#[tokio::test]
async fn page_ends_by_its_bytes() {
    let journal = super::replica::memory(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    for sequence in 1..=9 {
        let mut effect = append(session, sequence, "a");
        effect.events[0].payload = vec![0; PAGE_BYTES / 3 + 1].into();
        journal.commit(effect).await.unwrap();
    }
    let stream = StreamName::from_stored("a");
    let all = Filter::All;
    let pages = [
        journal.page(Offset(1), &all, 100).await,
        journal.page_before(Offset(9), &all, 100).await,
        journal.stream_page(&stream, Offset(1), 100).await,
        journal.stream_page_before(&stream, Offset(9), 100).await,
    ];
    for page in pages {
        assert_eq!(page.unwrap().events.len(), 3);
    }
    for (count, found) in [(7, 7), (100, 9)] {
        assert_eq!(journal.first_events(&stream, Offset::ZERO, count).await.unwrap().len(), found);
    }
}
