//! Samples a node every 10 s, notes its changes, and saves both.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_operator_api::monitoring::{Build, ChangeKind, Metric, NodeFinding, NodeReport};
use catga_runtime::{ClusterStatus, Node};
use parking_lot::Mutex;

use crate::ServerFacts;
use crate::changes::Seen;
use crate::nodes::finding::findings_of;
use crate::nodes::report::report_of;
use crate::requests::Requests;
use crate::requests::route_health::Step;
use crate::series::reading::Reading;
use crate::series::saved::Saved;
use crate::series::store::FINE;
use crate::series::{NodeSeries, SeriesQuery};

const SAVE_INTERVAL: Duration = Duration::from_secs(300);

/// How long a shutdown waits until the series are saved.
const SAVE_WAIT: Duration = Duration::from_secs(2);

/// How long a sample waits for the cursors of the importers.
const IMPORTERS_WAIT: Duration = Duration::from_millis(250);

pub(crate) struct Recorder {
    pub(crate) node: Node,
    server: ServerFacts,
    started_ms: u64,
    /// None until the saved series are read, which nothing may overwrite before.
    saved: Mutex<Option<Saved>>,
    pub(crate) seen: Mutex<Seen>,
    pub(crate) requests: Mutex<Requests>,
    /// The last sample, and its monotonic time.
    last: Mutex<(Reading, Duration)>,
    /// Held while the file is written. True if the last attempt has failed.
    saving: Mutex<bool>,
}

/// One look at a node.
pub(crate) struct Look {
    pub(crate) report: NodeReport,
    pub(crate) findings: Vec<NodeFinding>,
    metrics: String,
}

impl Recorder {
    pub(crate) fn new(node: Node, server: ServerFacts) -> Arc<Self> {
        let first = Reading::of(node.name().as_str(), &node.metrics_text());
        let started_ms = node.host().wall_ms();
        let last = Mutex::new((first, node.host().now()));
        let (saved, seen, requests, saving) = Default::default();
        Arc::new(Self { node, server, started_ms, saved, seen, requests, last, saving })
    }

    pub(crate) fn start(self: &Arc<Self>) -> Task {
        let host = self.node.host();
        let weak = Arc::downgrade(self);
        self.node.register_check(move || Some(weak.upgrade()?.requests.lock().findings()));
        host.spawn("monitor", Box::pin(keep_sampling(host.clone(), Arc::downgrade(self))))
    }

    pub(crate) async fn stop(self: &Arc<Self>) {
        let host = self.node.host();
        let name = self.node.name();
        self.sample(host.wall_ms(), &self.look(), &[]);
        if let Some(Saved { remembered, .. }) = &mut *self.saved.lock() {
            remembered.note(host.wall_ms(), ChangeKind::Stopped, name.as_str(), BTreeMap::new());
        }
        if let Some(saving) = self.save() {
            let _ = timeout(&**host, SAVE_WAIT, saving).await;
        }
    }

    pub(crate) fn series(&self, query: &SeriesQuery) -> NodeSeries {
        let saved = self.saved.lock();
        let unread = Saved::default();
        let Saved { store, remembered } = saved.as_ref().unwrap_or(&unread);
        NodeSeries::new(store, &remembered.changes, query, self.node.host().wall_ms())
    }

    /// Describes the node, and notes what has changed since the last look.
    pub(crate) fn look(&self) -> Look {
        let node = &self.node;
        let metrics = self.node.metrics_text();
        let status = node.cluster().status();
        let health = node.health();
        let mut report = report_of(node, &status, &metrics, &self.server);
        report.is_ready = health.ready;
        report.started_ms = self.started_ms;
        let mut findings = findings_of(status.node.as_str(), &health.findings, &mut report.omitted);
        findings.iter_mut().for_each(|finding| self.requests.lock().complete(node, finding));
        self.remember(&status, &findings, &mut report);
        Look { report, findings, metrics }
    }

    fn remember(&self, status: &ClusterStatus, findings: &[NodeFinding], report: &mut NodeReport) {
        if let Some(Saved { remembered, .. }) = &mut *self.saved.lock() {
            let mut seen = self.seen.lock();
            let now_ms = self.node.host().wall_ms();
            seen.compare_members(status, now_ms, remembered);
            seen.compare_links(status, now_ms, remembered);
            seen.compare_findings(status, findings, now_ms, remembered);
            // Scheduled backups would crowd out all other changes, and their directory remembers them.
            if report.backup_current_ms.is_none() {
                remembered.note_backup(report.last_backup_ms, status.node.as_str());
                report.last_backup_ms = remembered.last_backup_ms;
            }
            report.build.hash = remembered.build.as_ref().and_then(|build| build.hash.clone());
        }
    }

    /// Records what has happened since the last sample in the step of `at_ms`. A late sample, as after a stall,
    /// goes to all steps that it covers: one step with all its seconds would lower the rates of the whole cluster.
    fn sample(&self, at_ms: u64, look: &Look, export_lags: &[(String, u64)]) {
        let mut reading = Reading::of(self.node.name().as_str(), &look.metrics);
        reading.add_levels(&look.report);
        for (importer, lag) in export_lags {
            reading.add(Metric::ExportLag, importer, "", *lag as f64);
        }
        let mut last = self.last.lock();
        let now = self.node.host().now();
        if let Some(saved) = &mut *self.saved.lock() {
            let end_ms = self.node.host().wall_ms();
            let length = now.saturating_sub(last.1);
            let period = end_ms.saturating_sub(length.as_millis() as u64)..end_ms;
            let mut values = reading.since(&last.0);
            values.retain_mut(|value| self.requests.lock().count(value));
            if FINE.is_about(at_ms, &period) {
                saved.store.record(at_ms, length.as_secs_f32().max(0.001), values);
            } else {
                saved.store.spread(period, &values);
            }
            *last = (reading, now);
        }
    }

    /// Returns true if more routes fail than before.
    fn judge_routes(&self, leads: [bool; 2]) -> bool {
        let Some(Saved { remembered, .. }) = &mut *self.saved.lock() else { return false };
        let Some(build) = remembered.build.clone() else { return false };
        let at_ms = self.node.host().wall_ms();
        let mut all = self.requests.lock();
        let step = Step { at_ms, started_ms: self.started_ms, build, leads };
        let are_more = all.judge(&self.node, &step);
        remembered.routes =
            all.routes.iter().map(|health| (health.route.clone(), health.past.clone())).collect();
        are_more
    }

    /// The effects after the recorded cursor of each importer. Only the leader reads them.
    async fn export_lags(&self) -> Vec<(String, u64)> {
        let node = &self.node;
        if !node.exports().has_calls() || !node.cluster().status().is_leader {
            return Vec::new();
        }
        let read = timeout(&**node.host(), IMPORTERS_WAIT, Box::pin(node.exports().importers()));
        let Ok(Ok(all)) = read.await else { return Vec::new() };
        let end = node.position().offset.0;
        all.iter()
            .map(|(name, cursor)| (name.clone(), end.saturating_sub(cursor.offset.0)))
            .collect()
    }

    /// Reads the saved series, and hashes the executable. Blocks.
    fn load(&self) {
        let host = self.node.host();
        let name = self.node.name();
        let read = self.node.data_dir().and_then(|dir| {
            Saved::read(&*host.files(), dir, name.as_str()).unwrap_or_else(|error| {
                tracing::warn!(dir = %dir.display(), %error, "cannot read the file `series`; the charts of this node begin empty");
                None
            })
        });
        let mut saved = read.unwrap_or_default();
        let version = self.server.version.clone();
        let hash = host.executable_hash().map(|hash| format!("{hash:016x}"));
        saved.remembered.note_start(self.started_ms, name.as_str(), Build { version, hash });
        for (route, past) in &saved.remembered.routes {
            if let Some(health) = self.requests.lock().route(route) {
                health.past.clone_from(past);
            }
        }
        *self.saved.lock() = Some(saved);
    }

    /// Writes the file on a thread of its own; none without a data directory.
    fn save(self: &Arc<Self>) -> Option<Task> {
        let dir = self.node.data_dir()?.to_owned();
        let recorder = Arc::clone(self);
        let write = async move {
            let node = &recorder.node;
            let mut has_failed = recorder.saving.lock();
            let bytes =
                recorder.saved.lock().as_ref().map(|saved| saved.encode(node.name().as_str()));
            let written =
                bytes.map_or(Ok(()), |bytes| Saved::write(&*node.host().files(), &dir, &bytes));
            if let Err(error) = &written
                && !*has_failed
            {
                tracing::warn!(dir = %dir.display(), %error, "cannot write the file `series`; a restart loses the charts of this node");
            }
            *has_failed = written.is_err();
        };
        Some(self.node.host().spawn_thread("series", Box::pin(write)))
    }
}

async fn keep_sampling(host: Arc<dyn Host>, recorder: Weak<Recorder>) {
    let Some(loading) = recorder.upgrade() else { return };
    let mut leads = [loading.node.cluster().status().is_leader; 2];
    let load = async move {
        loading.load();
        loading.look();
    };
    host.spawn_thread("series", Box::pin(load)).await;
    let mut saved_at = host.now();
    loop {
        let rest_ms = FINE.step_ms - host.wall_ms() % FINE.step_ms;
        host.sleep(Duration::from_millis(rest_ms + 10)).await;
        let Some(recorder) = recorder.upgrade() else { return };
        let export_lags = recorder.export_lags().await;
        // The middle of the step that has ended, even if the task wakes a little early or late.
        let at_ms = host.wall_ms().saturating_sub(FINE.step_ms / 2);
        recorder.sample(at_ms, &recorder.look(), &export_lags);
        leads = [leads[1], recorder.node.cluster().status().is_leader];
        // A failing route is saved at once. After a kill, the next release would otherwise be blamed for it.
        let is_due = recorder.judge_routes(leads) || host.now() >= saved_at + SAVE_INTERVAL;
        // A disk that hangs must not collect threads.
        if is_due && !recorder.saving.is_locked() {
            saved_at = host.now();
            drop(recorder.save());
        }
    }
}
