//! Records the pauses of operators, and has each member apply them.

use std::time::Duration;

use bytes::Bytes;
use catga_core::sorted::VecSet;
use catga_core::{Fault, FaultCode, StreamName, Timestamp};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use parking_lot::Mutex;

use super::NodeInner;
use crate::command::commit::Writes;
use crate::command::pause_gate::{KEY, StoredPause};
use crate::command::stored::encode;
use crate::scheduler::Tasks;
use crate::scheduler::conflicts::Conflicts;
use crate::sends::schedules::Schedules;
use crate::subscribers::apply_pauses;
use crate::{Finding, FindingCode, Node, Pausable, Question, Questions, Unanswered};

/// With the body `KIND/NAME`, a member applies the current pauses, wakes the subscriber `NAME` if there is one, and
/// answers with its names of that kind. The wait is short, since a member may be down during an outage.
pub(crate) const QUESTION: Question =
    Question { name: "pauses", bytes_max: 1 << 20, wait: Duration::from_secs(2) };

const TEXT_CHARS_MAX: usize = 500;

/// Pauses, resumes and runs work of the whole cluster, from [`Node::pauses`]. It works on any node.
#[derive(Clone, Copy, Debug)]
pub struct Pauses<'n>(pub(crate) &'n Node);

/// Work that an operator has paused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pause {
    /// The kind of the work.
    pub kind: Pausable,
    /// The name of the schedule, the subscriber or the command.
    pub name: String,
    /// The operator.
    pub by: String,
    /// Empty if the operator has given none.
    pub reason: String,
    /// When it began.
    pub since: Timestamp,
}

impl<'a> Pauses<'a> {
    /// Lists the pauses, oldest first.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self) -> Result<Vec<Pause>, Fault> {
        catch_up(&self.0.0).await.map(|()| applied(&self.0.0))
    }

    /// True if this node knows of such a pause. Unlike [`list`](Self::list), it needs no leader.
    pub fn contains(self, kind: Pausable, name: &str) -> bool {
        self.0.0.commands.pauses.is_paused(kind, name)
    }

    /// Pauses work until it is resumed. When this returns, no reachable node begins an attempt. An earlier pause stays.
    ///
    /// # Errors
    /// `not-found` if no running member has the name, and `upgrade-pending` if one would ignore the pause.
    pub async fn pause(
        self,
        kind: Pausable,
        name: &str,
        by: &str,
        reason: &str,
    ) -> Result<(), Fault> {
        if by.chars().count().max(reason.chars().count()) > TEXT_CHARS_MAX {
            let message =
                format!("an operator or a reason has at most {TEXT_CHARS_MAX} characters");
            return Err(Fault::invalid(message).of_call());
        }
        self.ask_members(kind, name, "").await?;
        self.record(kind, name, Some((by, reason.trim()))).await.map(drop)
    }

    /// Ends a pause, also of work that the program no longer has. Returns false if there was none.
    ///
    /// # Errors
    /// Without a pause, as [`pause`](Self::pause).
    pub async fn resume(self, kind: Pausable, name: &str) -> Result<bool, Fault> {
        Ok(self.record(kind, name, None).await?
            || self.ask_members(kind, name, "").await.map(|()| false)?)
    }

    /// Fires a schedule one extra time, lets a subscriber retry at once, or [runs](crate::Sends::run_now) the one send
    /// `name`.
    ///
    /// # Errors
    /// As [`pause`](Self::pause), and `wrong-state` during a pause.
    pub async fn run_now(self, kind: Pausable, name: &str) -> Result<(), Fault> {
        if kind == Pausable::Sends {
            return self.0.sends().run_now(name, None).await;
        }
        self.ask_members(kind, name, if kind == Pausable::Subscriber { name } else { "" }).await?;
        self.0.0.commands.pauses.check_unpaused(kind, name)?;
        match kind {
            Pausable::Schedule => Schedules(&self.0.0.jobs.sends).request_extra(name).await,
            _ => Ok(()),
        }
    }

    /// Records a `pause` by an operator for a reason, or else its end. Returns false if nothing changes.
    fn record(
        self,
        kind: Pausable,
        name: &'a str,
        pause: Option<(&'a str, &'a str)>,
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        Box::pin(async move {
            let node = &*self.0.0;
            let mut conflicts = Conflicts::default();
            loop {
                catch_up(node).await?;
                let (offset, mut record) = node.commands.pauses.record.lock().clone();
                let since_ms = record.since_ms(kind, name);
                let now_ms = node.context.host.wall_ms();
                if since_ms.is_some() == pause.is_some() {
                    return Ok(false);
                }
                record.pauses.retain(|it| it.kind != kind.as_str() || it.name != name);
                let [by, reason] = <[_; 2]>::from(pause.unwrap_or_default()).map(str::to_owned);
                record.pauses.push(StoredPause {
                    kind: kind.as_str().into(),
                    name: name.into(),
                    by,
                    reason,
                    since_ms: since_ms.unwrap_or(now_ms),
                    resumed_ms: pause.is_none().then_some(now_ms),
                });
                let mut writes = Writes::default();
                writes.require(StreamName::from_stored(KEY), offset);
                writes.put(StreamName::from_stored(KEY), encode(&record));
                if !conflicts.must_repeat(node.commands.request_writes(writes).await)? {
                    // A member that does not answer finds the record by itself.
                    let _ = self.ask_members(kind, name, "").await;
                    return Ok(true);
                }
            }
        })
    }

    /// Asks all members the [`QUESTION`]. Fails unless one has `name`, and none is too old.
    fn ask_members(
        self,
        kind: Pausable,
        name: &'a str,
        woken: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let context = &self.0.0.context;
            let kind = kind.as_str();
            catch_up(&self.0.0).await?;
            let members = context.peers.iter().flat_map(|it| it.members()).map(|it| it.name);
            let members: VecSet<_> = members.chain([context.name.clone()]).collect();
            let known = &Mutex::new(VecSet::new());
            let mut asked = Tasks::new();
            for member in members {
                asked.push(Box::pin(async move {
                    let body = format!("{kind}/{woken}").into();
                    match Questions::of(self.0).ask(&member, QUESTION, body).await {
                        Ok(names) => known
                            .lock()
                            .extend(String::from_utf8_lossy(&names).lines().map(str::to_owned)),
                        Err(Unanswered::OlderBuild | Unanswered::NoOperatorRoutes) => {
                            let message =
                                format!("{member} would ignore this request: upgrade it first");
                            return Err(Fault::new(FaultCode::UpgradePending, message).of_call());
                        }
                        Err(_) => {}
                    }
                    Ok(())
                }));
            }
            while asked.next().await.transpose()?.is_some() {}
            let known = known.lock();
            if known.contains(name) {
                return Ok(());
            }
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let kind = if kind == Pausable::Sends.as_str() { "command" } else { kind };
            let message = format!("no running node has the {kind} `{name}`; they have {known}");
            Err(Fault::new(FaultCode::NotFound, message).of_call())
        })
    }
}

pub(crate) fn answer(node: &NodeInner, body: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
    Box::pin(async move {
        catch_up(node).await.map_err(|_| Unanswered::Silent)?;
        let body = String::from_utf8_lossy(&body);
        let (kind, woken) = body.split_once('/').unwrap_or_default();
        node.subscriptions.wake(woken);
        let names: Vec<_> = match Pausable::named(kind).ok_or(Unanswered::OlderBuild)? {
            Pausable::Schedule => node.jobs.sends.schedules.iter().map(|it| &*it.name).collect(),
            Pausable::Subscriber => node.subscriptions.all().iter().map(|it| it.name()).collect(),
            Pausable::Sends => node.jobs.scheduler.catalog.handlers().map(|it| it.0).collect(),
        };
        Ok(names.join("\n").into())
    })
}

/// Replaces the failures of paused work by one finding for each pause, which the leader reports.
pub(crate) fn report(node: &Node, findings: &mut Vec<Finding>) {
    let node = &*node.0;
    for Pause { kind, name, by, reason, since } in applied(node) {
        let kind = kind.as_str();
        let colon = if reason.is_empty() { "" } else { ": " };
        let message = format!(
            "{by} has paused the {kind} `{name}` at {since}{colon}{reason}; see `{kind}s resume`"
        );
        let paused = FindingCode::WorkPaused.finding(message).with("kind", kind).with("name", name);
        findings.retain(|it| {
            it.code != FindingCode::WorkFailing.as_str() || it.parameters != paused.parameters
        });
        findings.extend(node.context.runs_here().then_some(Finding { since, ..paused }));
    }
}

fn catch_up(node: &NodeInner) -> BoxFuture<'_, Result<(), Fault>> {
    Box::pin(async move {
        node.context.current_journal().await?;
        apply_pauses(&node.commands, node.subscriptions.all()).await
    })
}

fn applied(node: &NodeInner) -> Vec<Pause> {
    let shown = |StoredPause { kind, name, by, reason, since_ms, resumed_ms }| {
        let kind = Pausable::named(&kind).filter(|_| resumed_ms.is_none())?;
        Some(Pause { kind, name, by, reason, since: Timestamp::from_millis(since_ms) })
    };
    node.commands.pauses.record.lock().1.pauses.iter().cloned().filter_map(shown).collect()
}
