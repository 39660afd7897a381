//! The conformance suite of logs on the shared log of the tests: it must pass, and detect each bug.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use catga_host::{BoxFuture, Host, TokioHost};
use catga_journal::conformance::{
    Abilities, LogHarness, Recorder, RecordingApplier, log_faults, log_suite,
};
use catga_journal::{
    AppendError, AppendRejection, Applier, Delivered, Guarantees, Leadership, Log, LogIndex,
    LogSnapshot, PendingSnapshot, Survives,
};
use catga_tests::NAMES;
use catga_tests::shared_log::{SharedLog, SharedLogNode, UnknownAppend};
use catga_vocabulary::Fault;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    DeliversAgainAfterRestart,
    DeliversOutOfOrder,
    ChangesEntries,
    LosesWhatItAcknowledged,
    DeliversWhatItRefused,
    NeverAnswersWhenCutOff,
    AcknowledgesBeforeDelivery,
    ReadsAnOldIndex,
    SkipsAfterAnInstall,
    TrimsWhatIsNeeded,
}

/// The rule that each bug violates, as the suite must report it.
const BUGS: [(Bug, u8); 10] = [
    (Bug::DeliversAgainAfterRestart, 1),
    (Bug::DeliversOutOfOrder, 1),
    (Bug::ChangesEntries, 2),
    (Bug::LosesWhatItAcknowledged, 3),
    (Bug::DeliversWhatItRefused, 4),
    (Bug::NeverAnswersWhenCutOff, 5),
    (Bug::AcknowledgesBeforeDelivery, 6),
    (Bug::ReadsAnOldIndex, 7),
    (Bug::SkipsAfterAnInstall, 1),
    (Bug::TrimsWhatIsNeeded, 1),
];

struct Harness {
    bug: Bug,
    log: SharedLog,
    nodes: [Option<Arc<TestedLog>>; NAMES.len()],
    /// The last trimmed entry of each node.
    trimmed: [Arc<AtomicU64>; NAMES.len()],
}

/// The log of one node, with a bug.
struct TestedLog {
    bug: Bug,
    log: SharedLog,
    node: usize,
    inner: SharedLogNode,
    trimmed: Arc<AtomicU64>,
    appends: AtomicU64,
}

/// What the log delivers to, with a bug.
struct TestedApplier {
    bug: Bug,
    inner: RecordingApplier,
    trimmed: Arc<AtomicU64>,
}

impl Harness {
    fn new(bug: Bug) -> Self {
        let log = SharedLog::new(&NAMES);
        Self { bug, log, nodes: Default::default(), trimmed: Default::default() }
    }

    fn start(&mut self, node: usize, inner: RecordingApplier) {
        let (bug, trimmed) = (self.bug, Arc::clone(&self.trimmed[node]));
        let applier = TestedApplier { bug, inner, trimmed: Arc::clone(&trimmed) };
        let (log, inner) = (self.log.clone(), self.log.open(node, applier));
        let appends = AtomicU64::default();
        self.nodes[node] = Some(Arc::new(TestedLog { bug, log, node, inner, trimmed, appends }));
        self.settle();
    }

    /// Elects another leader if the current one cannot be reached.
    fn settle(&self) {
        if !self.log.leader().is_some_and(|leader| self.log.reaches(leader)) {
            self.log.elect((0..NAMES.len()).find(|node| self.log.reaches(*node)));
        }
    }
}

impl LogHarness for Harness {
    type Log = TestedLog;

    fn nodes(&self) -> usize {
        NAMES.len()
    }

    fn host(&self) -> Arc<dyn Host> {
        Arc::new(TokioHost::current())
    }

    fn abilities(&self) -> Abilities {
        Abilities { isolate: true, crash: true, install: true }
    }

    async fn open(&mut self, recorder: &Recorder) {
        (0..NAMES.len()).for_each(|node| self.start(node, recorder.applier(node)));
    }

    fn log(&self, node: usize) -> Option<Arc<TestedLog>> {
        self.nodes[node].clone()
    }

    async fn isolate(&mut self, node: usize) {
        self.log.isolate(node);
        self.settle();
    }

    async fn heal(&mut self) {
        self.log.heal();
        self.settle();
    }

    async fn crash(&mut self, node: usize) {
        self.nodes[node] = None;
        self.log.crash(node);
        self.settle();
    }

    async fn restart(&mut self, node: usize, recorder: &Recorder) {
        let mut applier = recorder.applier(node);
        if self.bug == Bug::DeliversAgainAfterRestart {
            let last = recorder.delivered(node).pop();
            applier.apply(last.as_slice()).expect("it takes everything");
        }
        self.start(node, applier);
    }

    async fn install_snapshot(&mut self, node: usize) {
        let Some(leader) = self.log.leader() else { return };
        self.log.install_snapshot(leader, node, |snapshot| {
            if let Some(upto) =
                snapshot.upto.as_mut().filter(|_| self.bug == Bug::SkipsAfterAnInstall)
            {
                upto.index += 1;
            }
        });
    }
}

impl Log for TestedLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        // Some appends are in doubt, with and without an entry.
        match self.appends.fetch_add(1, Ordering::Relaxed) % 20 {
            9 => self.log.set_unknown_appends(self.node, [UnknownAppend::Lost]),
            19 => self.log.set_unknown_appends(self.node, [UnknownAppend::Committed]),
            _ => {}
        }
        match self.bug {
            Bug::LosesWhatItAcknowledged if self.log.entries() > 9 => {
                return Ok(LogIndex::default());
            }
            Bug::AcknowledgesBeforeDelivery => self.log.set_lagging(self.node, true),
            _ => {}
        }
        let answer = self.inner.append(entry.clone()).await;
        match (self.bug, &answer) {
            (Bug::NeverAnswersWhenCutOff, Err(AppendError::InDoubt(_))) => pending().await,
            (
                Bug::DeliversWhatItRefused,
                Err(AppendError::Refused(AppendRejection::NotLeader { .. })),
            ) => {
                self.log.commit(entry);
            }
            _ => {}
        }
        answer
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        let mut read = self.inner.read_index().await?;
        read.index -= u64::from(self.bug == Bug::ReadsAnOldIndex);
        Ok(read)
    }

    fn leadership(&self) -> Leadership {
        self.inner.leadership()
    }

    async fn trim(&self, upto: LogIndex) {
        // The bug drops later entries, too.
        self.trimmed.store(upto.index + 5, Ordering::Relaxed);
    }

    fn guarantees(&self) -> Guarantees {
        // Crashed nodes get all entries again.
        Guarantees::new("shared", Survives::Failover)
    }

    async fn shutdown(&self) {
        self.inner.shutdown().await;
    }
}

impl Applier for TestedApplier {
    fn applied(&self) -> Option<LogIndex> {
        self.inner.applied()
    }

    fn apply(&mut self, entries: &[Delivered]) -> Result<(), Fault> {
        let mut entries = entries.to_vec();
        match self.bug {
            Bug::DeliversOutOfOrder if entries.len() > 1 => entries.swap(0, 1),
            Bug::ChangesEntries => entries.iter_mut().for_each(|it| it.entry.truncate(1000)),
            Bug::TrimsWhatIsNeeded => {
                let trimmed = self.trimmed.load(Ordering::Relaxed);
                entries.retain(|delivered| delivered.index.index > trimmed);
            }
            _ => {}
        }
        self.inner.apply(&entries)
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fault> {
        self.inner.snapshot()
    }

    fn install(&mut self, snapshot: LogSnapshot) -> BoxFuture<'_, Result<(), Fault>> {
        self.inner.install(snapshot)
    }
}

#[tokio::test(start_paused = true)]
async fn suite_passes_a_correct_log() {
    let report = log_suite(|| Harness::new(Bug::None)).await;
    report.assert_kept();
    assert_eq!(report.not_applicable().count(), 0, "{report}");
    for seed in 0..10 {
        log_faults(Harness::new(Bug::None), seed).await.expect("kept");
    }
}

#[tokio::test(start_paused = true)]
async fn suite_detects_every_bug_and_names_the_rule() {
    for (bug, guarantee) in BUGS {
        let report = log_suite(|| Harness::new(bug)).await;
        let mut broken = report.findings().iter().filter_map(|(_, check)| check.as_ref().err());
        let found = broken.any(|violation| violation.guarantee == guarantee);
        assert!(found, "{bug:?} breaks {guarantee}:\n{report}");
    }
}
