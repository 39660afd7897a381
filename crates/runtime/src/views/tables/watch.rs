//! Takes a node out of service while it cannot write a table that a peer can write, as when its own disk is full or
//! the table's file is corrupt. The node then *stands down*: it is not ready, and passes the leadership on.
//!
//! If the table fails on all nodes, as when they share a database that is down, no node stands down. Elections would not
//! help, and a load balancer would also cut off the services that need no table.
//!
//! | state | what the next check finds | next state |
//! |---|---|---|
//! | any | a table fails, and no peer can replace this node | `Serving` |
//! | `Serving` | a table fails, and a peer can replace this node | `Suspected` |
//! | `Suspected` | the same, after a further attempt of the table | `StandingDown` |
//! | `Suspected` | no table fails | `Serving` |
//! | `StandingDown` | no table fails | `CatchingUp` |
//! | `CatchingUp` | a table fails, and a peer can replace this node | `StandingDown` |
//! | `CatchingUp` | the tables have folded their backlog | `Serving` |

use std::sync::Arc;
use std::time::Duration;

use catga_core::{NodeName, Offset, ReadTable};
use catga_host::{Task, join_all, timeout};
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::TableState;
use crate::base::context::NodeContext;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::forward::{ReleaseAnswer, TableProgress, TableReport, release_of};
use crate::node::NodeInner;
use crate::{MemberState, MembershipChange, PeerCalls};

const LOG_TARGET: &str = "catga_runtime::node::table_watch";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a peer has to take the leadership.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);

/// Watches the tables of one node.
pub(crate) struct TableWatch {
    commands: Arc<Commands>,
    tables: Vec<Arc<TableState>>,
    state: Mutex<State>,
}

#[derive(Clone)]
enum State {
    Serving,
    /// When a shared database comes back, a peer may continue first, while this node is still in its backoff.
    Suspected {
        failures: u32,
    },
    StandingDown {
        why: String,
    },
    CatchingUp {
        upto: Offset,
    },
}

/// A table that does not advance.
struct Outage {
    table: &'static str,
    folded: Offset,
    /// Zero if no further attempt may follow, since the table has stopped or its transaction hangs.
    failures: u32,
    error: String,
}

/// A peer that serves what this node cannot.
struct Replacement {
    name: NodeName,
    can_lead: bool,
    has_same_commands: bool,
}

impl TableWatch {
    pub(crate) fn new(commands: Arc<Commands>, tables: Vec<Arc<TableState>>) -> Arc<Self> {
        Arc::new(Self { commands, tables, state: Mutex::new(State::Serving) })
    }

    /// Why the node stands down; none if it serves.
    pub(crate) fn reason(&self) -> Option<String> {
        match &*self.state.lock() {
            State::Serving | State::Suspected { .. } => None,
            State::StandingDown { why } => Some(why.clone()),
            State::CatchingUp { .. } => {
                Some("the node's tables catch up after an outage".to_owned())
            }
        }
    }

    /// What the node tells a peer about its tables.
    pub(crate) fn report(&self) -> TableReport {
        let stands_down = self.reason().is_some();
        let mut working = Vec::new();
        let is_current = self.commands.node.journal.behind().is_none()
            && self.commands.releases.outdated().is_none();
        // Dead letters stop a table on all nodes. A peer must still learn that the other tables work here.
        let running = || self.tables.iter().filter(|table| table.stopped().is_none());
        let has_outage = running().any(|table| Outage::of(table, &self.commands.node).is_some());
        if is_current && !stands_down && !has_outage {
            working.extend(running().map(|table| TableProgress {
                name: table.definition.name.to_owned(),
                folded: table.folded.get().0,
            }));
        }
        TableReport { working, stands_down }
    }

    /// Starts the checks, if the node has tables and peers. They send requests only while a table fails.
    pub(crate) fn spawn(self: &Arc<Self>) -> Option<Task> {
        let node = &self.commands.node;
        if self.tables.is_empty() || node.peers.is_none() {
            return None;
        }
        Some(node.host.spawn("table-watch", Box::pin(self.clone().run())))
    }

    async fn run(self: Arc<Self>) {
        let node = &*self.commands.node;
        let Some(peers) = node.peers.as_deref() else { return };
        let mut has_withdrawn = false;
        loop {
            node.host.sleep(CHECK_INTERVAL).await;
            let replacements = self.check(peers).await;
            match self.reason() {
                Some(why) if node.leads() => {
                    pass_leadership(node, peers, &replacements, &why).await
                }
                // Balanced peers would go on sending their commands here.
                Some(_) if replacements.iter().any(|peer| peer.has_same_commands) => {
                    self.commands.balancer.withdraw();
                    has_withdrawn = true;
                }
                None if has_withdrawn => {
                    self.commands
                        .balancer
                        .announce(self.commands.releases.outdated().is_some())
                        .await;
                    has_withdrawn = false;
                }
                _ => {}
            }
        }
    }

    /// Moves to the next state. Returns the peers that can replace this node, if a table fails.
    async fn check(&self, peers: &dyn PeerCalls) -> Vec<Replacement> {
        let state = self.state.lock().clone();
        let outages = self.outages();
        for outage in &outages {
            let replacements = self.replacements(peers, outage).await;
            if !replacements.is_empty() {
                *self.state.lock() = state.during(outage);
                return replacements;
            }
        }
        *self.state.lock() = match state {
            _ if !outages.is_empty() => State::Serving,
            State::StandingDown { .. } => {
                State::CatchingUp { upto: self.commands.node.journal.applied().get() }
            }
            State::CatchingUp { upto } if !self.have_folded(upto) => state,
            _ => State::Serving,
        };
        Vec::new()
    }

    fn have_folded(&self, upto: Offset) -> bool {
        self.tables.iter().all(|table| table.folded.get() >= upto)
    }

    fn outages(&self) -> Vec<Outage> {
        self.tables.iter().filter_map(|table| Outage::of(table, &self.commands.node)).collect()
    }

    /// The peers that have folded what this node cannot. A build that is too old to tell is none of them: it may share
    /// the database that is down.
    async fn replacements(&self, peers: &dyn PeerCalls, outage: &Outage) -> Vec<Replacement> {
        let mut members = peers.members();
        members.retain(|member| member.name != self.commands.node.name);
        let asked = members.iter().map(|member| release_of(peers, &member.name).boxed()).collect();
        let answers = join_all(asked).await;
        // A peer at the same offset may only not have noticed the outage yet.
        let is_ahead =
            |table: &TableProgress| table.name == outage.table && table.folded > outage.folded.0;
        let mut found = Vec::new();
        for (member, answer) in members.into_iter().zip(answers) {
            let ReleaseAnswer::Announced { release, reason_to_yield, tables } = answer else {
                continue;
            };
            if !tables.is_some_and(|report| report.working.iter().any(is_ahead)) {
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
    /// The next state during an `outage` that a peer does not have.
    fn during(self, outage: &Outage) -> Self {
        match self {
            Self::Serving => Self::Suspected { failures: outage.failures },
            Self::Suspected { failures } if failures == outage.failures && failures > 0 => self,
            _ => {
                let Outage { table, error, .. } = outage;
                let why = format!(
                    "the node cannot write table `{table}`, so its peers serve until it can: {error}"
                );
                Self::StandingDown { why }
            }
        }
    }
}

impl Outage {
    fn of(table: &TableState, node: &NodeContext) -> Option<Self> {
        let name = table.definition.name;
        let work = node.supervisor.work(WorkKind::Table, name);
        let (failures, error) = if table.stopped().is_some() {
            (0, "it has stopped, and the finding `table-stopped` says why".to_owned())
        } else if let Some(outage) = work.outage() {
            outage
        } else if work.is_stalled() {
            (0, "its transaction does not end".to_owned())
        } else {
            return None;
        };
        Some(Self { table: name, folded: table.folded.get(), failures, error })
    }
}

impl NodeInner {
    /// Why this node would pass the leadership on at once; none if it can lead.
    pub(crate) fn reason_to_yield(&self) -> Option<String> {
        self.commands.releases.reason_to_yield().or_else(|| self.table_watch.reason())
    }
}

async fn pass_leadership(
    node: &NodeContext,
    peers: &dyn PeerCalls,
    replacements: &[Replacement],
    why: &str,
) {
    for Replacement { name, .. } in replacements.iter().filter(|peer| peer.can_lead) {
        let transfer = peers.change(MembershipChange::Lead(name.clone()));
        let outcome = timeout(&*node.host, TRANSFER_WAIT, transfer).await.ok();
        if !node.leads() {
            tracing::warn!(target: LOG_TARGET, to = %name, why, "passed the leadership on");
            return;
        }
        tracing::debug!(target: LOG_TARGET, to = %name, ?outcome, "cannot pass the leadership on");
    }
}
