//! Takes a node out of service while it cannot write a table that a peer can write, as when its own disk is full or
//! the table's file is corrupt. The node then *stands down*: it is not ready, and transfers its leadership.
//!
//! If the table fails on all nodes, as when they share a database that is down, no node stands down. Elections would
//! not help, and a load balancer would also cut off the services that need no table.
//!
//! The indexes of an aggregate count as a table here, which fails while they are being built or cannot be written.
//!
//! A check runs every second. A peer can *replace* this node if it has folded more of the failing table.
//!
//! | state | what the next check finds | next state |
//! |---|---|---|
//! | any | a table fails, and no peer can replace this node | `Serving` |
//! | `Serving` | a table fails, and a peer can replace this node | `Suspected` |
//! | `Suspected` | the same, and the table still waits for its next attempt | `Suspected` |
//! | `Suspected` | the same, and the table has failed again or will make no further attempt | `StandingDown` |
//! | `Suspected` | no table fails | `Serving` |
//! | `StandingDown` | no table fails | `CatchingUp` |
//! | `CatchingUp` | a table fails, and a peer can replace this node | `StandingDown` |
//! | `CatchingUp` | the tables have folded their backlog | `Serving` |

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Task, timeout};
use catga_vocabulary::{NodeName, Offset, ReadTable};
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::TableState;
use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::forward::{ReleaseAnswer, TableProgress, TableReport, release_of};
use crate::read_models::indexes::{Indexers, NodeIndexer};
use crate::{MemberState, MembershipChange, PeerCalls, ProjectionStatus};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a peer has to take the leadership.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);

/// Watches the tables of one node, and decides whether the node stands down.
pub(crate) struct TableWatch {
    commands: Arc<Commands>,
    tables: Vec<Arc<TableState>>,
    indexers: Indexers,
    state: Mutex<State>,
}

/// The states in the table at the top of this file.
#[derive(Clone)]
enum State {
    Serving,
    /// A peer is ahead in a failing table. This node still serves until the table's next attempt has failed too.
    ///
    /// The delay matters when a shared database recovers from an outage. A peer may then get ahead only because this
    /// node is still in its backoff.
    Suspected {
        /// The number of failed attempts when the suspicion began.
        failures: u32,
    },
    StandingDown {
        /// The reason, which appears in the node's health report and is sent to peers.
        why: String,
    },
    /// The tables work again. The node stays out of service until they have folded their backlog.
    CatchingUp {
        /// The offset that the node had applied when the outage ended.
        upto: Offset,
    },
}

/// A table that does not advance.
struct Outage {
    table: &'static str,
    /// The offset up to which the table has folded the journal.
    folded: Offset,
    /// The number of failed attempts. Zero if the table has stopped or its transaction hangs, so that no further
    /// attempt can be expected.
    failures: u32,
    /// Why the node stands down if a peer can replace it.
    why: String,
}

/// A peer that can write a table that this node cannot.
struct Replacement {
    name: NodeName,
    /// True if the peer is a reachable voter, and has no reason of its own to pass the leadership on, such as an
    /// outdated release.
    can_lead: bool,
    /// True if the peer handles exactly the commands that this node handles.
    has_same_commands: bool,
}

impl TableWatch {
    pub(crate) fn new(
        commands: Arc<Commands>,
        tables: Vec<Arc<TableState>>,
        indexers: Indexers,
    ) -> Arc<Self> {
        Arc::new(Self { commands, tables, indexers, state: Mutex::new(State::Serving) })
    }

    /// Why the node stands down; `None` if it serves.
    pub(crate) fn reason(&self) -> Option<String> {
        match &*self.state.lock() {
            State::Serving | State::Suspected { .. } => None,
            State::StandingDown { why } => Some(why.clone()),
            State::CatchingUp { .. } => {
                Some("the node's tables catch up after an outage".to_owned())
            }
        }
    }

    /// What the node tells a peer about its tables. A peer with a failing table uses the report to decide whether this
    /// node can replace it.
    pub(crate) fn report(&self) -> TableReport {
        let node = &self.commands.node;
        let stands_down = self.reason().is_some();
        let is_current =
            node.journal.behind().is_none() && self.commands.releases.outdated().is_none();

        // A stopped table does not count as an outage here. Too many dead letters (failed effects) stop a table on all
        // nodes alike, and a peer must still learn that the other tables work on this node.
        let running = || self.tables.iter().filter(|table| table.stopped().is_none());
        let has_outage = running().any(|table| Outage::of(table, node).is_some())
            || self.indexers.behind(&*node.journal).is_some();

        // A node with a problem of its own reports no working table, so that no peer stands down in its favour.
        let mut working = Vec::new();
        if is_current && !stands_down && !has_outage {
            working.extend(running().map(|table| TableProgress {
                name: table.definition.name.to_owned(),
                folded: table.folded.get().0,
            }));
            working.extend(self.running_indexes().map(|indexes| TableProgress {
                name: indexes.name.to_owned(),
                folded: indexes.position.offset.0,
            }));
        }
        TableReport { working, stands_down }
    }

    /// Starts the checks, if the node has peers, and tables or indexes. The checks send requests to peers only while a table fails.
    pub(crate) fn spawn(self: &Arc<Self>) -> Option<Task> {
        let node = &self.commands.node;
        if (self.tables.is_empty() && self.indexers.0.is_empty()) || node.peers.is_none() {
            return None;
        }
        Some(node.host.spawn("table-watch", Box::pin(self.clone().run())))
    }

    /// Checks the tables periodically. While the node stands down, it gives up its leadership, and its share of the
    /// commands under balanced execution.
    async fn run(self: Arc<Self>) {
        let node = &*self.commands.node;
        let Some(peers) = node.peers.as_deref() else { return };
        let balancer = &self.commands.balancer;
        let mut has_withdrawn = false;
        loop {
            node.host.sleep(CHECK_INTERVAL).await;
            let replacements = self.check(peers).await;
            match self.reason() {
                Some(why) if node.leads() => {
                    transfer_leadership(node, peers, &replacements, &why).await;
                }
                // Under balanced execution, peers send commands to this node as long as it announces that it takes
                // them. Withdraw that announcement, but only if a peer can run all of those commands.
                Some(_) if replacements.iter().any(|peer| peer.has_same_commands) => {
                    balancer.withdraw();
                    has_withdrawn = true;
                }
                // The node serves again.
                None if has_withdrawn => {
                    let is_outdated = self.commands.releases.outdated().is_some();
                    balancer.announce(is_outdated).await;
                    has_withdrawn = false;
                }
                _ => {}
            }
        }
    }

    /// Moves to the next state. Returns the peers that can replace this node, if a table fails.
    async fn check(&self, peers: &dyn PeerCalls) -> Vec<Replacement> {
        // A copy, since the lock must not be held while the peers are asked. Only this task changes the state.
        let state = self.state.lock().clone();
        let outages = self.outages();
        for outage in &outages {
            let replacements = self.replacements(peers, outage).await;
            if !replacements.is_empty() {
                *self.state.lock() = state.next_with_replacement(outage);
                return replacements;
            }
        }

        let next = match state {
            // No peer does better, so standing down would not help.
            _ if !outages.is_empty() => State::Serving,
            State::StandingDown { .. } => {
                State::CatchingUp { upto: self.commands.node.journal.applied().get() }
            }
            State::CatchingUp { upto } if !self.have_folded(upto) => state,
            _ => State::Serving,
        };
        *self.state.lock() = next;
        Vec::new()
    }

    /// True if all tables have folded the journal up to `upto`.
    fn have_folded(&self, upto: Offset) -> bool {
        self.tables.iter().all(|table| table.folded.get() >= upto)
            && self.running_indexes().all(|indexes| indexes.position.offset >= upto)
    }

    /// The status of the indexes of each aggregate, unless they have stopped.
    fn running_indexes(&self) -> impl Iterator<Item = ProjectionStatus> {
        let all = self.indexers.0.iter().map(|indexer| indexer.status(&self.commands.node));
        all.filter(|status| status.quarantined.is_none())
    }

    fn outages(&self) -> Vec<Outage> {
        let node = &self.commands.node;
        let of_tables = self.tables.iter().filter_map(|table| Outage::of(table, node));
        let indexers = self.indexers.0.iter();
        of_tables
            .chain(indexers.filter_map(|indexer| Outage::of_indexes(&**indexer, node)))
            .collect()
    }

    /// Asks all peers about their tables, and returns the peers that are ahead of this node in the table of `outage`.
    async fn replacements(&self, peers: &dyn PeerCalls, outage: &Outage) -> Vec<Replacement> {
        let mut members = peers.members();
        members.retain(|member| member.name != self.commands.node.name);
        let asked = members.iter().map(|member| release_of(peers, &member.name));
        let answers = join_all(asked).await;

        // A peer must be strictly ahead. A peer at the same offset may have the same outage, and not have noticed yet.
        let is_ahead =
            |table: &TableProgress| table.name == outage.table && table.folded > outage.folded.0;
        let mut found = Vec::new();
        for (member, answer) in members.into_iter().zip(answers) {
            let ReleaseAnswer::Announced { release, reason_to_yield, tables, .. } = answer else {
                continue;
            };
            if !tables.working.iter().any(is_ahead) {
                continue;
            }
            found.push(Replacement {
                can_lead: member.has_vote
                    && member.state != MemberState::Unreachable
                    && reason_to_yield.is_none(),
                has_same_commands: release.has_commands_of(&self.commands.releases.own),
                name: member.name,
            });
        }
        found
    }
}

impl State {
    /// The next state if this node has `outage`, and a peer can replace this node.
    fn next_with_replacement(self, outage: &Outage) -> Self {
        match self {
            Self::Serving => Self::Suspected { failures: outage.failures },
            // The table has made no attempt since the suspicion began, and its next attempt may succeed.
            Self::Suspected { failures } if failures == outage.failures && failures > 0 => self,
            _ => Self::StandingDown { why: outage.why.clone() },
        }
    }
}

impl Outage {
    /// The outage of the indexes of one aggregate; `None` if their lists can be read.
    fn of_indexes(indexer: &dyn NodeIndexer, node: &NodeContext) -> Option<Self> {
        let why = indexer.behind(&*node.journal)?;
        let folded = indexer.status(node).position.offset;
        Some(Self { table: indexer.name(), folded, failures: 0, why })
    }

    /// The outage of `table`; `None` if the table works.
    fn of(table: &TableState, node: &NodeContext) -> Option<Self> {
        let name = table.definition.name;
        let work = node.supervisor.work(WorkKind::Table, name);
        let outage = |failures, error: String| {
            let why = format!(
                "the node cannot write table `{name}`, so its peers serve until it can: {error}"
            );
            Some(Self { table: name, folded: table.folded.get(), failures, why })
        };

        if table.stopped().is_some() {
            outage(0, "it has stopped, and the finding `table-stopped` says why".to_owned())
        } else if let Some(failing) = work.outage() {
            outage(failing.failures, failing.last_error)
        } else if work.is_stalled() {
            outage(0, "its transaction does not end".to_owned())
        } else {
            None
        }
    }
}

/// Offers the leadership to each replacement that can lead, until this node no longer leads. If none takes it, the next
/// check tries again.
async fn transfer_leadership(
    node: &NodeContext,
    peers: &dyn PeerCalls,
    replacements: &[Replacement],
    why: &str,
) {
    for Replacement { name, .. } in replacements.iter().filter(|peer| peer.can_lead) {
        let transfer = peers.change(MembershipChange::Lead(name.clone()));
        let outcome = timeout(&*node.host, TRANSFER_WAIT, transfer).await.ok();
        if !node.leads() {
            tracing::warn!(to = %name, why, "passed the leadership on");
            return;
        }
        tracing::debug!(to = %name, ?outcome, "cannot pass the leadership on");
    }
}
