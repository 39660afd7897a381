//! A replica on a simulated disk beside a naive list of what its readers must see.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, ENGINE_VERSION, Effect, Entry, Verdict};
use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{Offset, RecordedEvent, SessionId, StreamName, Tag, Timestamp};

use super::replica::options;
use super::scripted::{ScriptedLog, scripted_replica_on};
use crate::conformance::effects::{append, counted, event, open_session};
use crate::conformance::{Random, read_all};
use crate::{DiskOptions, Filter, HistoryReaders, Journal, KeptFrom, Replica, ReplicaOptions};

pub(super) type Scripted = Arc<Replica<ScriptedLog>>;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

const STREAMS: u64 = 6;

pub(super) fn machine(seed: u64) -> Arc<VirtualHost> {
    let host = VirtualHost::new(seed);
    host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
    host
}

/// Some twenty effects to a segment.
pub(super) fn on_disk(host: &Arc<VirtualHost>) -> ReplicaOptions {
    let disk = DiskOptions::new(host.files(), "/data".into()).with_segment_bytes(6000);
    options().with_incarnation(7).with_disk(disk)
}

pub(super) async fn open(host: &Arc<VirtualHost>, options: ReplicaOptions) -> Scripted {
    scripted_replica_on(Arc::clone(host) as Arc<dyn Host>, options).await.expect("it opens")
}

pub(super) struct Model {
    pub(super) journal: Scripted,
    pub(super) random: Random,
    /// All events that are not forgotten.
    pub(super) events: Vec<RecordedEvent>,
    pub(super) readers: HistoryReaders,
    sequence: u64,
}

impl Model {
    /// A new journal with the newest engine version.
    pub(super) async fn new(journal: Scripted, seed: u64) -> Self {
        open_session(&*journal, 1).await.expect("a session");
        let readers = HistoryReaders { label: |_| None, needs_answer: |_| false };
        let mut this =
            Self { journal, readers, random: Random::new(seed), events: Vec::new(), sequence: 0 };
        let directive = Some(Directive::RaiseEngine { to: ENGINE_VERSION });
        let effect = Effect { directive, ..this.effect() };
        this.commit(effect).await;
        this
    }

    /// An effect with an answer and no events.
    pub(super) fn effect(&mut self) -> Effect {
        self.sequence += 1;
        Effect { events: Vec::new(), ..append(SessionId(1), self.sequence, "") }
    }

    pub(super) async fn verdict(&self, effect: Effect) -> Verdict {
        self.journal.commit(effect).await.expect("a verdict").verdict
    }

    pub(super) async fn commit(&mut self, effect: Effect) -> Offset {
        let offset =
            counted(&self.journal.commit(effect).await.expect("a verdict")).expect("it counts");
        let page = self.journal.page(Offset(offset.0 - 1), &Filter::All, 1).await.expect("a page");
        self.events.extend(page.events);
        offset
    }

    /// Advances journal time, and the journal's wall time with it.
    pub(super) fn pass(&self, elapsed_ms: u64) {
        let wall = Timestamp::from_millis(u64::MAX / 4);
        let entry =
            Entry { engine: self.journal.engine().active, elapsed_ms, wall, effects: Vec::new() };
        self.journal.log().deliver(entry.encode()).expect("applied");
    }

    /// Commits `count` effects with up to three events each.
    pub(super) async fn append(&mut self, count: usize) {
        for _ in 0..count {
            let mut effect = self.effect();
            for _ in 0..self.random.below(4) {
                let stream = StreamName::new("s", &(self.random.next() % STREAMS));
                let mut event = event(stream.as_str(), self.random.next());
                event.payload = Bytes::from(format!("{:0100}", self.random.next()));
                event
                    .tags
                    .extend((self.random.below(4) == 0).then(|| Tag::new("t", &self.sequence)));
                effect.events.push(event);
            }
            effect.metadata.principal = Some("ann".into());
            self.commit(effect).await;
        }
    }

    /// Forgets the events of a random stream before a random one of them.
    pub(super) async fn forget_some(&mut self) {
        if !self.events.is_empty() {
            let kept = self.events[self.random.below(self.events.len())].clone();
            self.forget_before(&kept).await;
        }
    }

    /// Forgets all but the last event of each stream.
    pub(super) async fn forget_all(&mut self) {
        let events = self.events.iter().map(|event| (event.meta.stream.clone(), event.clone()));
        for last in events.collect::<BTreeMap<_, _>>().values() {
            self.forget_before(last).await;
        }
    }

    async fn forget_before(&mut self, RecordedEvent { meta, .. }: &RecordedEvent) {
        let kept = KeptFrom { version: meta.version, offset: meta.position.offset };
        let effect = Effect { records: vec![kept.write(&meta.stream)], ..self.effect() };
        self.commit(effect).await;
        self.events.retain(|it| it.meta.stream != meta.stream || it.meta.version >= kept.version);
    }

    pub(super) async fn checkpoint(&self) {
        self.journal.log().checkpoint().await.expect("a checkpoint");
    }

    /// Requests all compactions that are due, and returns their number.
    pub(super) async fn request_compactions(&mut self) -> u64 {
        let mut after = Offset::ZERO;
        let mut requested = 0;
        while let Some(compaction) =
            self.journal.plan_compaction_for(after, self.readers).await.expect("a plan")
        {
            after = compaction.last;
            if !compaction.records.is_empty() {
                let records = compaction.records;
                let conditions = compaction.conditions;
                let effect = Effect { records, conditions, ..self.effect() };
                self.commit(effect).await;
                requested += 1;
            }
        }
        requested
    }

    /// Checks each way to read `journal`.
    pub(super) async fn check(&self, journal: &dyn Journal) {
        assert_eq!(read_all(journal, 7).await.expect("all pages"), self.events);
        let mut before = Offset(u64::MAX);
        let mut backwards = Vec::new();
        while before > Offset(1) {
            let page = journal.page_before(before, &Filter::All, 7).await.expect("a page");
            backwards.extend(page.events);
            before = page.upto;
        }
        assert!(backwards.iter().rev().eq(&self.events), "backwards");
        for stream in (0..STREAMS).map(|number| StreamName::new("s", &number)) {
            self.check_stream(journal, &stream).await;
        }
    }

    async fn check_stream(&self, journal: &dyn Journal, stream: &StreamName) {
        let own: Vec<_> =
            self.events.iter().filter(|it| it.meta.stream == *stream).cloned().collect();
        let last = own.last().map_or(0, |last| last.meta.version);
        for after in [0, 1, last / 2, last.saturating_sub(1), last] {
            let slice = journal.stream_after(stream, after).await.expect("the stream");
            let expected = own.iter().filter(|event| event.meta.version > after);
            assert!(slice.events.iter().eq(expected), "{stream} after version {after}");
        }
        let mut after = Offset::ZERO;
        let mut forwards = Vec::new();
        while after < journal.applied().get() {
            let page = journal.stream_page(stream, after, 3).await.expect("a page");
            forwards.extend(page.events);
            after = page.upto;
        }
        assert_eq!(forwards, own);
        let mut before = Offset(u64::MAX);
        let mut backwards = Vec::new();
        while before > Offset(1) {
            let page = journal.stream_page_before(stream, before, 3).await.expect("a page");
            backwards.extend(page.events);
            before = page.upto;
        }
        assert!(backwards.iter().rev().eq(&own), "{stream} backwards");
    }
}

/// Removes the files of a directory.
pub(super) fn remove_all(host: &VirtualHost, dir: &str) {
    for name in host.files().list(dir.as_ref()).expect("the directory") {
        host.files().remove(format!("{dir}/{name}").as_ref()).expect("removed");
    }
}
