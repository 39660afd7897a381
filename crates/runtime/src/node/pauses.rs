//! Lets operators pause and resume a schedule, a subscriber or the jobs of a command, on all nodes of the cluster.
//! Also lets them run such work at once, and shows the pauses in the node's health.
//!
//! All pauses are in one record of the journal, of which each node keeps a copy in its `PauseGate`. A pause takes three
//! steps:
//!
//! 1. Ask all members the [`QUESTION`], to check that the work exists.
//! 2. Write the record.
//! 3. Ask all members again. Each updates its copy before it answers, so the pause is in force when the call returns.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, StreamName, Timestamp};
use futures_util::future::join_all;

use super::NodeInner;
use super::call::in_tx;
use crate::command::commit::Writes;
use crate::command::pause_gate::{KEY, KnownPauses, PauseRecord, StoredPause};
use crate::command::stored::encode;
use crate::jobs::schedules::Schedules;
use crate::scheduler::conflicts::Conflicts;
use crate::subscribers::apply_pauses;
use crate::{Finding, FindingCode, Node, Pausable, Question, Questions, Unanswered};

/// The question that makes a member apply the current pauses.
///
/// The body is `KIND/NAME`, where `NAME` may be empty. The member answers with the names of all its work of that kind,
/// one per line. For example, the answer to `schedule/` lists its schedules. If the member has a subscriber called
/// `NAME`, it also wakes that subscriber.
///
/// The wait is short, since operators pause work during outages, when a member may well be down.
pub(crate) const QUESTION: Question =
    Question { name: "pauses", bytes_max: 1 << 20, wait: Duration::from_secs(2) };

/// The maximum length of the name of an operator, and of the reason for a pause.
const TEXT_CHARS_MAX: usize = 500;

/// Pauses, resumes and runs background work in the whole cluster. [`Node::pauses`] returns it, on any node.
///
/// The metrics and the dashboard show how much paused work waits, except for the inbox of a broker. A paused schedule
/// still shows its next future occurrence.
///
/// `limits.retry_period` restarts when the work is resumed. An outbox, or a subscriber with `concurrency`, may then
/// repeat some events. A subscriber is also paused while its `past_name` is.
///
/// # Example
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for pause in node.pauses().list().await? {
///     node.pauses().resume(pause.kind, &pause.name).await?;
/// }
/// # Ok(()) }
/// ```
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
    /// The operator who has paused the work.
    pub by: String,
    /// The reason for the pause; empty if the operator has given none.
    pub reason: String,
    /// When the pause began.
    pub since: Timestamp,
}

/// What an operator does to one piece of work.
#[derive(Clone, Copy)]
enum Change<'a> {
    Pause { by: &'a str, reason: &'a str },
    Resume,
}

impl<'a> Pauses<'a> {
    /// Lists the pauses, oldest first.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self) -> Result<Vec<Pause>, Fault> {
        catch_up(self.inner()).await?;
        Ok(active_pauses(self.inner()))
    }

    /// True if this node knows that the work `name` is paused. Unlike [`list`](Self::list), this needs no leader.
    pub fn contains(self, kind: Pausable, name: &str) -> bool {
        self.inner().commands.pauses.is_paused(kind, name)
    }

    /// Pauses work until it is resumed. When this returns, no reachable node begins a further attempt.
    ///
    /// If the work is already paused, the earlier pause stays as it is.
    ///
    /// # Errors
    /// `not-found` if no running member has work of that name.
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

        self.ask_members(kind, name, None).await?;
        self.record(kind, name, Change::Pause { by, reason: reason.trim() }).await?;
        Ok(())
    }

    /// Ends a pause, even if the program no longer has the paused work. Returns false if the work was not paused.
    ///
    /// # Errors
    /// If the work was not paused, the errors of [`pause`](Self::pause).
    pub async fn resume(self, kind: Pausable, name: &str) -> Result<bool, Fault> {
        let was_paused = self.record(kind, name, Change::Resume).await?;
        if !was_paused {
            // Check that the work exists, so that a mistyped name gives the operator an error.
            self.ask_members(kind, name, None).await?;
        }
        Ok(was_paused)
    }

    /// Depending on `kind`, fires the schedule `name` one extra time, lets the subscriber `name` retry at once, or
    /// [runs](crate::Sends::run_now) a job. In the last case, `name` names a single job, and not a command.
    ///
    /// # Errors
    /// As [`pause`](Self::pause), and `wrong-state` during a pause.
    pub async fn run_now(self, kind: Pausable, name: &str) -> Result<(), Fault> {
        if kind == Pausable::Sends {
            return self.0.sends().run_now(name, None).await;
        }
        if kind == Pausable::Schedule && self.0.is_in_tx() {
            return Err(in_tx::extra_occurrence(name));
        }

        // The question itself wakes a subscriber, on whichever member runs it.
        let subscriber_to_wake = (kind == Pausable::Subscriber).then_some(name);
        self.ask_members(kind, name, subscriber_to_wake).await?;
        self.inner().commands.pauses.check_unpaused(kind, name)?;
        if kind == Pausable::Schedule {
            Schedules(&self.inner().scheduling.jobs).request_extra(name).await?;
        }
        Ok(())
    }

    fn inner(self) -> &'a NodeInner {
        &self.0.0
    }

    /// Writes `change` to the record of pauses, and has the members apply it. Returns false if nothing changes.
    fn record(
        self,
        kind: Pausable,
        name: &'a str,
        change: Change<'a>,
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        Box::pin(async move {
            let node = self.inner();
            let mut conflicts = Conflicts::default();
            // Repeated if another operator changes the record between the read and the write.
            loop {
                catch_up(node).await?;
                let KnownPauses { offset, mut record } = node.commands.pauses.known.lock().clone();
                let now_ms = node.context.host.wall_ms();
                let has_changed = change.apply(&mut record, kind, name, now_ms);
                if !has_changed {
                    return Ok(false);
                }

                let mut writes = Writes::default();
                writes.require(StreamName::from_stored(KEY), offset);
                writes.put(StreamName::from_stored(KEY), encode(&record));
                let written = node.commands.request_writes(writes).await;
                if !conflicts.must_repeat(written)? {
                    // Ignore errors, since the change is already recorded. A member that does not answer will see the
                    // change in its journal.
                    let _ = self.ask_members(kind, name, None).await;
                    return Ok(true);
                }
            }
        })
    }

    /// Asks all members the [`QUESTION`], so that they apply the current pauses.
    ///
    /// Fails if none of the answers lists the work `name`.
    fn ask_members(
        self,
        kind: Pausable,
        name: &'a str,
        subscriber_to_wake: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let context = &self.inner().context;
            catch_up(self.inner()).await?;

            // This node is added, since a node that runs alone has no list of members.
            let listed = context.peers.iter().flat_map(|peers| peers.members());
            let members: BTreeSet<_> =
                listed.map(|member| member.name).chain([context.name.clone()]).collect();

            let woken = subscriber_to_wake.unwrap_or_default();
            let body = Bytes::from(format!("{}/{woken}", kind.as_str()));
            let ask = |member| Questions::of(self.0).ask(member, QUESTION, body.clone());
            let answers = join_all(members.iter().map(ask)).await;

            // A member that is down or stopping must not keep an operator from pausing work.
            let mut known_names = BTreeSet::new();
            for answer in answers.into_iter().flatten() {
                known_names.extend(String::from_utf8_lossy(&answer).lines().map(str::to_owned));
            }
            if known_names.contains(name) {
                return Ok(());
            }
            Err(unknown_work(kind, name, &known_names))
        })
    }
}

impl Change<'_> {
    /// Applies this change to the entry of the work `name` in `record`. Returns false if nothing changes: for a pause
    /// of paused work, and for a resume of work that is not paused.
    fn apply(self, record: &mut PauseRecord, kind: Pausable, name: &str, now_ms: u64) -> bool {
        let mut entry =
            StoredPause { kind: kind.as_str().into(), name: name.into(), ..StoredPause::default() };
        match (self, record.since_ms(kind, name)) {
            (Self::Pause { by, reason }, None) => {
                entry.by = by.to_owned();
                entry.reason = reason.to_owned();
                entry.since_ms = now_ms;
            }
            // Keep the entry of an ended pause, with its start and end. A schedule needs them to tell which of its
            // occurrences fell into the pause, and the retry period of failing work restarts at the end.
            (Self::Resume, Some(since_ms)) => {
                entry.since_ms = since_ms;
                entry.resumed_ms = Some(now_ms);
            }
            (Self::Pause { .. }, Some(_)) | (Self::Resume, None) => return false,
        }

        record.pauses.retain(|other| other.kind != entry.kind || other.name != entry.name);
        record.pauses.push(entry);
        true
    }
}

/// The fault for a `name` that is not among the `known` names of this `kind` of work.
fn unknown_work(kind: Pausable, name: &str, known: &BTreeSet<String>) -> Fault {
    let known: Vec<_> = known.iter().map(String::as_str).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    // Jobs are paused by the name of their command.
    let kind = if kind == Pausable::Sends { "command" } else { kind.as_str() };
    let message = format!("no running node has the {kind} `{name}`; they have {known}");
    Fault::new(FaultCode::NotFound, message).of_call()
}

/// Answers the [`QUESTION`] on this node.
pub(crate) fn answer(node: &NodeInner, body: Bytes) -> BoxFuture<'_, Result<Bytes, Unanswered>> {
    Box::pin(async move {
        catch_up(node).await.map_err(|_| Unanswered::Silent)?;

        let body = String::from_utf8_lossy(&body);
        let (kind, subscriber_to_wake) = body.split_once('/').unwrap_or_default();
        node.subscriptions.wake(subscriber_to_wake);

        let kind = Pausable::named(kind).ok_or(Unanswered::Unreadable)?;
        Ok(names_of_work(node, kind).join("\n").into())
    })
}

/// The names of all work of this `kind` on `node`, as an operator gives them to pause that work.
fn names_of_work(node: &NodeInner, kind: Pausable) -> Vec<&str> {
    match kind {
        Pausable::Schedule => {
            node.scheduling.jobs.schedules.iter().map(|schedule| &*schedule.name).collect()
        }
        Pausable::Subscriber => {
            node.subscriptions.all().iter().map(|subscription| subscription.name()).collect()
        }
        Pausable::Sends => {
            node.scheduling.scheduler.catalog.handlers().map(|(command, _)| command).collect()
        }
    }
}

/// Shows the pauses in the health. Each node removes its `work-failing` findings for paused work, and the leader adds
/// one finding for each pause.
pub(crate) fn update_findings(node: &Node, findings: &mut Vec<Finding>) {
    let node = &*node.0;
    findings.extend(node.commands.pauses.hold.lock().finding());
    for Pause { kind, name, by, reason, since } in active_pauses(node) {
        let kind = kind.as_str();
        let colon = if reason.is_empty() { "" } else { ": " };
        let message = format!(
            "{by} has paused the {kind} `{name}` at {since}{colon}{reason}; see `{kind}s resume`"
        );
        let paused = FindingCode::WorkPaused.finding(message).with("kind", kind).with("name", name);

        // Both findings name their work by the parameters `kind` and `name`.
        let is_failure_of_paused_work = |finding: &Finding| {
            finding.code == FindingCode::WorkFailing.as_str()
                && finding.parameters == paused.parameters
        };
        findings.retain(|finding| !is_failure_of_paused_work(finding));

        if node.context.runs_here() {
            findings.push(Finding { since, ..paused });
        }
    }
}

/// Waits until this node has applied all acknowledged writes. Then updates the node's copy of the pauses, and applies
/// the pauses to its subscribers.
fn catch_up(node: &NodeInner) -> BoxFuture<'_, Result<(), Fault>> {
    Box::pin(async move {
        node.context.current_journal().await?;
        apply_pauses(&node.commands, node.subscriptions.all()).await
    })
}

/// The pauses in this node's copy that have not ended. A kind of work that this build does not know is left out.
fn active_pauses(node: &NodeInner) -> Vec<Pause> {
    let record = &node.commands.pauses.known.lock().record;
    let mut pauses = Vec::new();
    for stored in record.pauses.iter().filter(|stored| stored.resumed_ms.is_none()) {
        let Some(kind) = Pausable::named(&stored.kind) else { continue };
        pauses.push(Pause {
            kind,
            name: stored.name.clone(),
            by: stored.by.clone(),
            reason: stored.reason.clone(),
            since: Timestamp::from_millis(stored.since_ms),
        });
    }
    pauses
}
