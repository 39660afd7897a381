//! The path of a command whose handler takes a `Tx`, from the call to the recorded answer.
//!
//! This module is the kernel of the runtime: only it turns a `Tx` into an effect. `docs/internals/command.md` follows
//! a request along the path. Read this module in this order:
//!
//! 1. [`durable`] takes the call, and runs the handler again after each conflict.
//! 2. [`admission`] gives the command an id and a deadline, or sheds it under overload. It also recognizes retries.
//! 3. `durable/routing.rs` chooses the node, and [`forward`] sends the command there. A leader skips this step.
//! 4. `durable/attempt.rs` runs the handler once. The handler loads aggregates through [`streams`], and reads the
//!    [`read_models`] of its service.
//! 5. [`effect`] turns the transaction into events, records and conditions. It lists the rules for every transaction.
//! 6. [`commit`] proposes the effect, and waits for the verdict of the engine.
//!
//! Two fields of `AdmittedCommand` select the rare branches, which a first reading can skip. `joined` is set if a work
//! item, such as a job or a saga step, runs the command. `orderer` is set while the handler runs on a *balanced*
//! follower: one that runs handlers itself and sends only their effects to the leader, instead of forwarding the
//! commands.
//!
//! The other children serve these steps:
//!
//! | subject | modules |
//! |---|---|
//! | ids, hashes and errors | [`ids`], [`secrets`], [`payload_order`], [`faults`] |
//! | what a transaction may use | [`jobs`], [`people`], [`indexes`], [`leases`] |
//! | effects without a handler | [`publish`], [`direct_append`] |
//! | commands of scheduled work | [`catalog`], [`stored`], [`pause_gate`], [`command_tables`] |
//! | clusters | [`balance`], [`peer_effects`], [`clock_check`] |
//! | other releases, moved modules and restores | [`releases`], [`schemas`], [`handled`], [`lineage`], [`hold`] |
//! | health and shutdown | [`part`] |
//!
//! This file has [`Commands`], which owns the state of all these parts on one node.

pub(crate) mod admission;
pub(crate) mod balance;
pub(crate) mod catalog;
pub(crate) mod clock_check;
pub(crate) mod command_tables;
pub(crate) mod commit;
pub(crate) mod direct_append;
pub(crate) mod durable;
pub(crate) mod effect;
pub(crate) mod faults;
pub(crate) mod forward;
pub(crate) mod handled;
pub(crate) mod hold;
pub(crate) mod ids;
pub(crate) mod indexes;
pub(crate) mod jobs;
pub(crate) mod leases;
pub(crate) mod lineage;
pub(crate) mod part;
pub(crate) mod pause_gate;
pub(crate) mod payload_order;
pub(crate) mod peer_effects;
pub(crate) mod people;
mod publish;
pub(crate) mod read_models;
pub(crate) mod releases;
pub(crate) mod schemas;
pub(crate) mod secrets;
pub(crate) mod stored;
pub(crate) mod streams;

use std::sync::{Arc, OnceLock, Weak};

use catga_journal::FillLevel;
use catga_vocabulary::{EncodedCommand, Fault, IndexName, PersonCipher, StagedSend};

use self::admission::Admission;
use self::balance::{Announcement, Balancer};
use self::catalog::Catalog;
use self::clock_check::ClockCheck;
use self::command_tables::CommandTables;
use self::commit::{Committer, Writes};
use self::forward::Forwarder;
use self::ids::MessageIds;
use self::indexes::Indexes;
use self::jobs::{JobCount, JobOrigin, StageJobs};
use self::pause_gate::PauseGate;
use self::people::keys::PersonKeys;
use self::read_models::AllViews;
use self::releases::catalog::JournalCatalog;
use self::releases::{Release, ReleaseGate, Releases};
use self::secrets::Secrets;
use self::streams::Streams;
use crate::base::context::NodeContext;

/// The components that one node needs to run commands. Each refers only to components that are listed above it, so they
/// form no cycle.
#[derive(Debug)]
pub(crate) struct Commands {
    pub(crate) node: Arc<NodeContext>,
    /// Counts the jobs that are waiting to run, to enforce `limits.sends`.
    pub(crate) sends: Arc<JobCount>,
    /// The names of the failure events that the subscribers of this program take. Set before any of them starts.
    pub(crate) taken_failures: OnceLock<Vec<&'static str>>,
    pub(crate) served_statuses: jobs::ServedStatuses,
    pub(crate) clock: ClockCheck,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) ids: Arc<MessageIds>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) people: Arc<PersonKeys>,
    pub(crate) releases: Arc<Releases>,
    pub(crate) committer: Arc<Committer>,
    pub(crate) indexes: Arc<Indexes>,
    pub(crate) streams: Arc<Streams>,
    /// Blocks the events that a node of an older release could not read.
    pub(crate) gate: Arc<ReleaseGate>,
    pub(crate) pauses: PauseGate,
    pub(crate) command_tables: CommandTables,
    /// Set before the handlers are registered.
    pub(crate) views: OnceLock<AllViews>,
    /// Set once the handlers are registered.
    pub(crate) catalog: OnceLock<Weak<Catalog>>,
    /// Builds the journal records for a transaction's jobs. It is a function pointer, since this module must not
    /// depend on the top-level `jobs` module, which implements it.
    stage_sends: StageJobs,
}

/// A running node, for the modules that must not depend on the type `Node`. A strong reference keeps the node running.
pub(crate) trait Running: Send + Sync {
    fn commands(&self) -> &Commands;
}

impl Commands {
    /// Creates the parts, and opens this node's session in the journal.
    ///
    /// `announcement` tells the peers what this node can run, and is set only on a balanced node. `cipher` is set only
    /// if the program has root keys for personal data.
    pub(crate) async fn open(
        node: Arc<NodeContext>,
        announcement: Option<Announcement>,
        (release, catalog): (Release, JournalCatalog),
        cipher: Option<Arc<dyn PersonCipher>>,
        person_ids_are_global: bool,
        indexes: &[IndexName],
        stage_sends: StageJobs,
    ) -> Result<Arc<Self>, Fault> {
        let sends = Arc::<JobCount>::default();
        let balancer = Arc::new(Balancer::new(node.clone(), announcement, sends.clone()));
        let forwarder = Arc::new(Forwarder::new(node.clone(), balancer.clone()));
        let secrets = Arc::new(Secrets::new(node.clone()));
        let ids =
            Arc::new(MessageIds::open(node.clone(), forwarder.clone(), secrets.clone()).await?);
        let admission = Arc::new(Admission::new(node.clone(), ids.clone(), secrets.clone()));
        let releases = Arc::new(Releases::open(node.clone(), release, catalog).await?);
        let committer = Arc::new(Committer::new(
            node.clone(),
            ids.clone(),
            forwarder.clone(),
            releases.clone(),
            cipher.is_some(),
        ));

        let people = Arc::new(PersonKeys {
            node: node.clone(),
            cipher,
            shards: OnceLock::new(),
            ids_are_global: person_ids_are_global,
        });

        let indexes = Arc::new(Indexes::open(node.clone(), indexes).await?);
        let streams = Streams::new(node.clone(), people.clone(), releases.clone(), indexes.clone());
        let pauses = PauseGate::default();
        pauses.refresh(&node).await?;

        Ok(Arc::new(Self {
            clock: ClockCheck::new(node.clone()),
            streams: Arc::new(streams),
            gate: Arc::new(ReleaseGate {
                node: node.clone(),
                releases: releases.clone(),
                balancer: balancer.clone(),
                admission: admission.clone(),
                committer: committer.clone(),
            }),
            node,
            sends,
            taken_failures: OnceLock::new(),
            served_statuses: jobs::ServedStatuses::default(),
            balancer,
            forwarder,
            ids,
            secrets,
            admission,
            people,
            releases,
            committer,
            indexes,
            views: OnceLock::new(),
            catalog: OnceLock::new(),
            pauses,
            command_tables: CommandTables::default(),
            stage_sends,
        }))
    }

    /// The views of the node.
    pub(crate) fn views(&self) -> &AllViews {
        self.views.get().expect("the views are known before any handler runs")
    }

    /// Builds the writes that add and remove the `sends` of a transaction.
    pub(crate) fn send_writes(
        &self,
        sends: &[StagedSend],
        sender: &JobOrigin<'_>,
    ) -> Result<Writes, Fault> {
        (self.stage_sends)(self, sends, sender)
    }

    /// Checks a `command` that is about to be stored. Its handler will be looked up by name, so this fails if that
    /// handler takes an unrelated Rust type. Returns true if it takes the very type of `command`.
    pub(crate) fn check_type(&self, command: &EncodedCommand) -> Result<bool, String> {
        let Some(catalog) = self.catalog.get().and_then(Weak::upgrade) else { return Ok(false) };
        let Ok(entry) = catalog.get(&command.name) else { return Ok(false) };
        if entry.is_type_of(command) { Ok(true) } else { entry.check_type(command).map(|()| false) }
    }

    /// The fill levels of the bounded tables and queues that commands use.
    pub(crate) fn held(&self) -> Vec<FillLevel> {
        let NodeContext { journal, limits, peers, .. } = &*self.node;
        let mut held = Vec::from(self.admission.held());
        held.extend([
            FillLevel::within_others("streams in use", self.streams.queues.len()),
            // The number of keys may exceed `limits.keys` by up to `limits.in_flight`: concurrent commands can all pass
            // the limit check before any of them is recorded.
            FillLevel::new("keys", journal.keys().count, limits.keys + limits.in_flight),
            FillLevel::within_others("requests gathered", self.forwarder.gathered()),
        ]);

        let sends = self.sends.get();
        if sends > 0 {
            held.push(FillLevel::new("sends", sends, limits.sends));
        }
        if let Some(peers) = peers {
            held.extend(peers.held());
        }
        held
    }
}
