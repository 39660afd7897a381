//! What a member says about itself. Viewers get all of it, so it must never contain data or an error text.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use catga_runtime::{ClusterStatus, Node, SubscriberState};
use serde::{Deserialize, Serialize};

use crate::ServerFacts;
use crate::answers::clip;
use crate::metrics_text::samples;

/// The states of open sagas. Those that need an operator come first.
pub(crate) const SAGA_STATES: [&str; 5] = ["stuck", "paused", "compensating", "running", "waiting"];

const VERSION_BYTES_MAX: usize = 100;

/// What a member says about itself.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNodeReport))]
#[serde(rename_all = "camelCase")]
pub struct NodeReport {
    /// `leader`, `follower`, `learner`, `candidate`, `draining` or `no-quorum`.
    pub state: String,
    /// True if it accepts commands and queries.
    pub is_ready: bool,
    /// The leader that it knows.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub leader: Option<String>,
    /// The latest term that it knows.
    pub term: u64,
    /// The build that it runs.
    pub build: Build,
    /// The newest engine version that it supports.
    pub supported_engine_version: u32,
    /// The position up to which it has applied the journal.
    pub position: String,
    /// The number of effects up to that position.
    pub offset: u64,
    /// When its server started, in milliseconds since 1970.
    pub started_ms: u64,
    /// The free space for its data directory, if it has one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub disk_free_bytes: Option<u64>,
    /// How long its certificate for peers is still valid, if it has one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub certificate_expires_in_s: Option<u64>,
    /// True if its server can make backups.
    pub has_backup_directory: bool,
    /// When it or its schedule made the last backup, if it remembers one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub last_backup_ms: Option<u64>,
    /// With scheduled backups, the time up to which it knows that they have everything; 0 if it knows of none.
    pub backup_current_ms: Option<u64>,
    /// The readers of events that run on it, with those that need an operator first.
    pub readers: Vec<Reader>,
    /// The other systems and applications that it calls.
    pub systems: Vec<System>,
    /// The open jobs of the cluster, if this node counts them.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub jobs: Option<Jobs>,
    /// The number of findings and other items that did not fit into its answer.
    pub omitted: usize,
}

/// A build of the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaBuild))]
pub struct Build {
    /// The version that the program gives its routes.
    pub version: String,
    /// The hash of the executable, if it can be read.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub hash: Option<String>,
}

/// A reader of events on one node.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaReader))]
#[serde(rename_all = "camelCase")]
pub struct Reader {
    /// Its name.
    pub name: String,
    /// `subscriber`, `inbox`, `outbox`, `table` or `projection`.
    pub kind: String,
    /// The effects that it has not processed.
    pub behind: u64,
    /// How long the oldest event or row of a subscriber or a bridge has waited; null if none waits, or it is unknown.
    pub backlog_age_s: Option<u64>,
    /// The dead letters of a subscriber, a bridge or a table.
    pub dead_letters: usize,
    /// The events that wait behind those.
    pub parked: usize,
    /// True if it is paused or quarantined.
    pub is_stopped: bool,
}

/// Another system that a node calls.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSystem))]
#[serde(rename_all = "camelCase")]
pub struct System {
    /// Its name.
    pub name: String,
    /// `dependency`, or `import` for another application.
    pub kind: String,
    /// True while the breaker of a dependency is open, or an import does not respond.
    pub is_down: bool,
}

/// The open jobs of a cluster, as they were last counted.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaJobs))]
#[serde(rename_all = "camelCase")]
pub struct Jobs {
    /// The open sagas.
    pub sagas: Vec<SagaCount>,
    /// The sends that wait.
    pub waiting_sends: u64,
    /// Those of them that keep failing.
    #[serde(default)]
    pub failing_sends: u64,
    /// The sends that are dead letters.
    pub dead_sends: u64,
    /// The commands with sends that are due, the oldest first.
    pub backlogs: Vec<SendBacklog>,
}

/// The sends of one command that are due and have not ended, also if they are paused.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSendBacklog))]
#[serde(rename_all = "camelCase")]
pub struct SendBacklog {
    /// The name of the command.
    pub command: String,
    /// Their number.
    pub count: u64,
    /// How long the oldest has been due.
    pub age_s: u64,
}

/// The open sagas of one command in one state.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOpenSagas))]
pub struct SagaCount {
    /// The command that began them.
    pub command: String,
    /// `running`, `waiting`, `paused`, `compensating` or `stuck`.
    pub state: String,
    /// Their number.
    pub count: u64,
}

impl Build {
    /// The version, with the beginning of the hash if `other` has the same version.
    pub(crate) fn name_beside(&self, other: &Self) -> String {
        match self.hash.as_ref().and_then(|hash| hash.get(..7)) {
            Some(hash) if self.version == other.version => format!("{} ({hash})", self.version),
            _ => self.version.clone(),
        }
    }
}

impl NodeReport {
    /// Describes `node`. The recorder adds its health and what it remembers.
    pub(crate) fn new(
        node: &Node,
        (status, metrics): (&ClusterStatus, &str),
        server: &ServerFacts,
    ) -> Self {
        let position = node.position();
        let mut report = Self {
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
            certificate_expires_in_s: status.certificate.as_ref().map(|it| it.valid_for.as_secs()),
            has_backup_directory: server.has_backup_directory,
            last_backup_ms: None,
            backup_current_ms: None,
            readers: Vec::new(),
            systems: Vec::new(),
            jobs: None,
            omitted: 0,
        };
        let kinds = report.read_metrics(metrics);
        report.readers = readers(node, &kinds);
        report
    }

    /// Returns the kinds of the bridges and tables by their names.
    fn read_metrics(&mut self, text: &str) -> BTreeMap<String, String> {
        let mut kinds = BTreeMap::new();
        let mut sagas = Vec::new();
        let mut backlogs = BTreeMap::<String, SendBacklog>::new();
        let mut failing_sends = 0;
        for sample in samples(text) {
            let label = |name| sample.label(name).into_owned();
            let value = sample.value as u64;
            let system =
                |name, kind: &str| System { name, kind: kind.to_owned(), is_down: value > 0 };
            match sample.name {
                "disk_free_bytes" => self.disk_free_bytes = Some(value),
                "last_backup_timestamp_seconds" => {
                    self.last_backup_ms = Some(value.saturating_mul(1000));
                }
                "backup_current_timestamp_seconds" => {
                    self.backup_current_ms = Some(value.saturating_mul(1000));
                }
                "outside_breaker_open" => self.systems.push(system(label("name"), "dependency")),
                "import_down" => self.systems.push(system(label("application"), "import")),
                "sagas" => {
                    // The metric has the command as it is escaped in the name of a stream.
                    let command = label("command").replace("%2F", "/").replace("%25", "%");
                    sagas.push(SagaCount { command, state: label("state"), count: value });
                }
                // Only the node that counts the jobs has this metric.
                "sends" if label("state") == "waiting" => {
                    self.jobs.get_or_insert_default().waiting_sends = value;
                }
                "sends" => self.jobs.get_or_insert_default().dead_sends = value,
                "sends_failing" => failing_sends = value,
                "send_backlog" => backlogs.entry(label("command")).or_default().count = value,
                "send_backlog_age_seconds" => {
                    backlogs.entry(label("command")).or_default().age_s = value;
                }
                "work_waited_seconds"
                    if matches!(&*label("kind"), "inbox" | "outbox" | "table") =>
                {
                    kinds.insert(label("name"), label("kind"));
                }
                _ => {}
            }
        }
        self.systems.sort_by(|a, b| a.name.cmp(&b.name));
        let rank = |it: &SagaCount| SAGA_STATES.iter().position(|state| *state == it.state);
        sagas.sort_by(|a, b| (rank(a), &a.command).cmp(&(rank(b), &b.command)));
        if let Some(jobs) = &mut self.jobs {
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
    for it in node.subscribers().iter().filter(|it| it.is_owner) {
        let is_paused = matches!(it.state, SubscriberState::Paused { .. });
        let reader = reader(it.name, "subscriber", it.behind, is_paused);
        let backlog_age_s = it.backlog_age.map(|age| age.as_secs());
        all.push(Reader {
            backlog_age_s,
            dead_letters: it.dead_letters,
            parked: it.parked,
            ..reader
        });
    }
    for it in &node.projections() {
        let reader = reader(it.name, "projection", it.behind, it.quarantined.is_some());
        all.push(Reader { dead_letters: it.dead_letters, ..reader });
    }
    all.sort_by_key(|it| Reverse((it.is_stopped, it.dead_letters, it.behind)));
    all
}
