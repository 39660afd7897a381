//! The path of a command with a `Tx`. A message goes in; its recorded answer comes out.
//!
//! Read it in this order:
//!
//! 1. [`durable`] takes the call, and runs the handler again after each conflict.
//! 2. [`admission`] gives it an id and a deadline, or sheds it.
//! 3. `durable/routing.rs` chooses the node, and has the [`Forwarder`] send it there. A leader skips this.
//! 4. `durable/attempt.rs` runs the handler once, and makes an effect of its transaction.
//! 5. [`commit`] proposes the effect, and waits for its verdict.
//!
//! Two fields of the admitted command select the rare branches. `joined` is set if a send or a saga runs the command,
//! and `orderer` while the handler runs on a balanced follower. Skip both at first.

#![warn(clippy::too_many_lines)]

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
pub(crate) mod ids;
pub(crate) mod indexes;
pub(crate) mod leases;
pub(crate) mod lineage;
pub(crate) mod part;
pub(crate) mod pause_gate;
pub(crate) mod payload_order;
pub(crate) mod peer_effects;
pub(crate) mod people;
mod publish;
pub(crate) mod releases;
mod saga_salt;
pub(crate) mod schemas;
mod secrets;
pub(crate) mod sends;
pub(crate) mod stored;
pub(crate) mod streams;
pub(crate) mod views;

use std::sync::{Arc, OnceLock, Weak};

use catga_core::{EncodedCommand, Fault, IndexName, PersonCipher, StagedSend};
use catga_journal::FillLevel;

use self::admission::Admission;
use self::balance::{Announcement, Balancer};
use self::catalog::Catalog;
use self::clock_check::ClockCheck;
use self::command_tables::CommandTables;
use self::commit::{Committer, Writes};
use self::forward::Forwarder;
use self::ids::MessageIds;
use self::indexes::Indexes;
use self::pause_gate::PauseGate;
use self::people::comparing_cipher::ComparingCipher;
use self::people::id_tenants::IdTenants;
use self::people::id_types::IdTypes;
use self::people::keys::PersonKeys;
use self::releases::{Release, ReleaseGate, Releases};
use self::saga_salt::SagaSalt;
use self::secrets::Secrets;
use self::sends::{SendCount, SendOrigin, StageSends};
use self::streams::Streams;
use crate::base::context::NodeContext;

/// The owners of the parts of the path. Each uses only those before it.
#[derive(Debug)]
pub(crate) struct Commands {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) sends: Arc<SendCount>,
    pub(crate) clock: ClockCheck,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) ids: Arc<MessageIds>,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) people: Arc<PersonKeys>,
    pub(crate) releases: Arc<Releases>,
    pub(crate) committer: Arc<Committer>,
    pub(crate) indexes: Arc<Indexes>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) gate: Arc<ReleaseGate>,
    pub(crate) saga_salt: SagaSalt,
    pub(crate) pauses: PauseGate,
    pub(crate) command_tables: CommandTables,
    /// Set once the handlers are registered.
    pub(crate) catalog: OnceLock<Weak<Catalog>>,
    stage_sends: StageSends,
}

/// A node, as the layers below its type see it. A strong reference keeps the node running.
pub(crate) trait Running: Send + Sync {
    fn commands(&self) -> &Commands;
}

impl Commands {
    /// Opens this node's session in the journal. A balanced node has an announcement.
    pub(crate) async fn open(
        node: Arc<NodeContext>,
        (announcement, release): (Option<Announcement>, Release),
        (cipher, person_ids_are_global): (Option<Arc<dyn PersonCipher>>, bool),
        indexes: &[IndexName],
        stage_sends: StageSends,
    ) -> Result<Arc<Self>, Fault> {
        let sends = Arc::<SendCount>::default();
        let balancer = Arc::new(Balancer::new(node.clone(), announcement, sends.clone()));
        let forwarder = Arc::new(Forwarder::new(node.clone(), balancer.clone()));
        let ids = Arc::new(MessageIds::open(node.clone(), forwarder.clone()).await?);
        let secrets = Arc::new(Secrets::new(node.clone()));
        let admission = Arc::new(Admission::new(node.clone(), ids.clone(), secrets.clone()));
        let releases = Arc::new(Releases::open(node.clone(), release).await?);
        let committer = Arc::new(Committer::new(
            node.clone(),
            ids.clone(),
            forwarder.clone(),
            releases.clone(),
            cipher.is_some(),
        ));
        people::unknown_reads::count_here();
        let cipher = cipher.map(|it| ComparingCipher::around(it, &node));
        let people = Arc::new(PersonKeys {
            node: node.clone(),
            cipher,
            shards: OnceLock::new(),
            id_types: IdTypes::default(),
            id_tenants: (!person_ids_are_global).then(IdTenants::default),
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
            balancer,
            forwarder,
            ids,
            secrets,
            admission,
            people,
            releases,
            committer,
            indexes,
            saga_salt: SagaSalt::default(),
            catalog: OnceLock::new(),
            pauses,
            command_tables: CommandTables::default(),
            stage_sends,
        }))
    }

    /// The records for the sends of a transaction.
    pub(crate) fn send_writes(
        &self,
        sends: &[StagedSend],
        sender: &SendOrigin<'_>,
    ) -> Result<Writes, Fault> {
        (self.stage_sends)(self, sends, sender)
    }

    /// Reports a command that is about to be stored, if this node has a handler of another type for its name.
    pub(crate) fn check_type(&self, command: &EncodedCommand) {
        if let Some(catalog) = self.catalog.get().and_then(Weak::upgrade)
            && let Ok(entry) = catalog.get(&command.name)
        {
            entry.check_type(&self.node, command);
        }
    }

    pub(crate) fn held(&self) -> Vec<FillLevel> {
        let NodeContext { journal, limits, peers, .. } = &*self.node;
        let mut held = Vec::from(self.admission.held());
        held.extend([
            FillLevel::within_others("streams in use", self.streams.queues.len()),
            // Commands in flight may exceed the limit, since each was checked before the others were recorded.
            FillLevel::new("keys", journal.keys().count, limits.keys + limits.in_flight),
            FillLevel::within_others("requests gathered", self.forwarder.gathered()),
        ]);
        let sends = self.sends.get();
        held.extend((sends > 0).then(|| FillLevel::new("sends", sends, limits.sends)));
        held.extend(peers.iter().flat_map(|peers| peers.held()));
        held
    }
}
