//! What a member says about itself. Viewers get all of it, so it must never contain data or an error text.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga_operator_api::monitoring::{Build, NodeReport, OpenSagas, Reader, SendBacklog, System};
use catga_runtime::{ClusterStatus, Node, SubscriberState};

use crate::ServerFacts;
use crate::answers::clip;
use crate::metrics_text::samples;

/// The states of open sagas. Those that need an operator come first.
pub(crate) const SAGA_STATES: [&str; 5] = ["stuck", "paused", "compensating", "running", "waiting"];

const VERSION_BYTES_MAX: usize = 100;

/// Describes `node`. The recorder adds its health and what it remembers.
pub(crate) fn report_of(
    node: &Node,
    status: &ClusterStatus,
    metrics: &str,
    server: &ServerFacts,
) -> NodeReport {
    let position = node.position();
    let mut report = NodeReport {
        state: status.state.to_string(),
        is_ready: false,
        leader: status.leader.as_ref().map(ToString::to_string),
        term: status.term,
        build: Build { version: clip(&server.version, VERSION_BYTES_MAX), hash: None },
        supported_engine_version: status.engine.supported,
        position: position.to_string(),
        offset: position.offset.0,
        started_ms: 0,
        disk_free_bytes: None,
        certificate_expires_in_s: status
            .certificate
            .as_ref()
            .map(|certificate| certificate.valid_for.as_secs()),
        has_backup_directory: server.has_backup_directory,
        last_backup_ms: None,
        backup_current_ms: None,
        readers: Vec::new(),
        systems: Vec::new(),
        jobs: None,
        omitted: 0,
    };
    let kinds = read_metrics(&mut report, metrics);
    report.readers = readers(node, &kinds);
    report
}

/// Returns the kinds of the bridges and tables by their names.
fn read_metrics(report: &mut NodeReport, text: &str) -> BTreeMap<String, String> {
    let mut kinds = BTreeMap::new();
    let mut sagas = Vec::new();
    let mut backlogs = BTreeMap::<String, SendBacklog>::new();
    let mut failing_sends = 0;
    for sample in samples(text) {
        let label = |name| sample.label(name).into_owned();
        let value = sample.value as u64;
        let system = |name, kind: &str| System { name, kind: kind.to_owned(), is_down: value > 0 };
        match sample.name {
            "disk_free_bytes" => report.disk_free_bytes = Some(value),
            "last_backup_timestamp_seconds" => {
                report.last_backup_ms = Some(value.saturating_mul(1000));
            }
            "backup_current_timestamp_seconds" => {
                report.backup_current_ms = Some(value.saturating_mul(1000));
            }
            "outside_breaker_open" => report.systems.push(system(label("name"), "dependency")),
            "import_down" => report.systems.push(system(label("application"), "import")),
            "sagas" => {
                // The metric has the command as it is escaped in the name of a stream.
                let command = label("command").replace("%2F", "/").replace("%25", "%");
                sagas.push(OpenSagas { command, state: label("state"), count: value });
            }
            // Only the node that counts the scheduled work has this metric.
            "sends" if label("state") == "waiting" => {
                report.jobs.get_or_insert_default().waiting_sends = value;
            }
            "sends" => report.jobs.get_or_insert_default().dead_sends = value,
            "sends_failing" => failing_sends = value,
            "send_backlog" => backlogs.entry(label("command")).or_default().count = value,
            "send_backlog_age_seconds" => {
                backlogs.entry(label("command")).or_default().age_s = value;
            }
            "work_waited_seconds" if matches!(&*label("kind"), "inbox" | "outbox" | "table") => {
                kinds.insert(label("name"), label("kind"));
            }
            _ => {}
        }
    }
    report.systems.sort_by(|a, b| a.name.cmp(&b.name));
    let rank = |sagas: &OpenSagas| SAGA_STATES.iter().position(|state| *state == sagas.state);
    sagas.sort_by(|a, b| (rank(a), &a.command).cmp(&(rank(b), &b.command)));
    if let Some(jobs) = &mut report.jobs {
        jobs.sagas = sagas;
        jobs.failing_sends = failing_sends;
        for (command, backlog) in backlogs {
            if backlog.count > 0 {
                jobs.backlogs.push(SendBacklog { command, ..backlog });
            }
        }
        jobs.backlogs.sort_by_key(|backlog| Reverse(backlog.age_s));
    }
    kinds
}

fn readers(node: &Node, kinds: &BTreeMap<String, String>) -> Vec<Reader> {
    let reader = |name: &str, kind: &str, behind, is_stopped| Reader {
        name: name.to_owned(),
        kind: kinds.get(name).map_or(kind, String::as_str).to_owned(),
        behind,
        backlog_age_s: None,
        dead_letters: 0,
        parked: 0,
        is_stopped,
    };
    let mut all = Vec::new();
    for subscriber in node.subscribers().iter().filter(|subscriber| subscriber.is_owner) {
        let is_paused = matches!(subscriber.state, SubscriberState::Paused { .. });
        let reader = reader(subscriber.name, "subscriber", subscriber.behind, is_paused);
        let backlog_age_s = subscriber.backlog_age.map(|age| age.as_secs());
        all.push(Reader {
            backlog_age_s,
            dead_letters: subscriber.dead_letters,
            parked: subscriber.parked,
            ..reader
        });
    }
    for projection in &node.projections() {
        let reader = reader(
            projection.name,
            "projection",
            projection.behind,
            projection.quarantined.is_some(),
        );
        all.push(Reader { dead_letters: projection.dead_letters, ..reader });
    }
    all.sort_by_key(|reader| Reverse((reader.is_stopped, reader.dead_letters, reader.behind)));
    all
}
