//! Opens this node's session in the journal. A message id consists of a session id and a sequence number, so the node
//! needs a session before it can give ids to commands.
//!
//! A session is opened by an effect, and the offset of that effect becomes the id of the session. A node without peers
//! commits the effect directly. In a cluster, the node sends the effect to the leader, and then waits until it has
//! applied the effect itself.
//!
//! If the journal is too full for a session, `catch_up` only waits until the node is up to date.

use std::pin::pin;
use std::time::Duration;

use catga_engine::{Directive, Effect, Verdict};
use catga_host::{Host, timeout};
use catga_journal::Journal;
use catga_vocabulary::{
    AttemptId, Fault, FaultCode, MessageId, NodeName, Offset, ReadLevel, SessionId, Timestamp,
};
use futures_util::future::{Either, select};

use super::{ForwardContext, LeaderCall, Resolution, Target, effect_request, is_retried_at_leader};

/// The pause before another attempt, after a transient fault.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The timeout of one attempt to reach a leader. A node that keeps waiting also logs a warning at this interval.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens a session for `node` in the journal. `context` is `None` on a node without peers.
///
/// # Errors
/// When the journal refuses the session, or does not open it within `start_wait`.
pub(crate) async fn open_session(
    host: &dyn Host,
    journal: &dyn Journal,
    node: &NodeName,
    context: Option<ForwardContext<'_>>,
    start_wait: Duration,
) -> Result<SessionId, Fault> {
    let effect = session_effect(host, node);
    let offset = match context {
        Some(context) => Box::pin(open_and_catch_up(context, effect, start_wait)).await?,
        None => {
            let commit = timeout(host, start_wait, journal.commit(effect));
            let committed = commit.await.map_err(|_| {
                let message = "the journal did not answer the request to open a session";
                Fault::new(FaultCode::LogUnavailable, message)
            })??;
            session_offset(committed.verdict)?
        }
    };
    Ok(SessionId(offset))
}

/// Waits until this node has applied everything that was acknowledged before the call.
///
/// Opening a session does that too. This function is for a node that cannot open one, because the journal is full.
///
/// # Errors
/// When no leader confirms its head within `start_wait`.
pub(crate) async fn catch_up(
    host: &dyn Host,
    journal: &dyn Journal,
    start_wait: Duration,
) -> Result<(), Fault> {
    let until = host.now().saturating_add(start_wait);
    loop {
        // A journal that has stopped, as when its cluster rejects the node, never catches up.
        journal.failure().map_or(Ok(()), Err)?;
        match journal.head(ReadLevel::Linearizable).await {
            Err(fault)
                if fault.is_retryable() && host.now().saturating_add(RETRY_AFTER) < until =>
            {
                host.sleep(RETRY_AFTER).await;
            }
            // Success, a final fault, or a transient fault with no time left for another attempt.
            head => return head.map(drop),
        }
    }
}

/// The effect that opens a session. The effect needs a message id before the node has a session, so its id consists of
/// session zero and a random sequence number.
fn session_effect(host: &dyn Host, node: &NodeName) -> Effect {
    let nonce = host.random();
    let id = MessageId::new(SessionId::default(), nonce);
    let mut effect = Effect::new(id, AttemptId { message: id, term: 0, sequence: 0 });
    effect.at = Timestamp::from_millis(host.wall_ms());
    effect.directive = Some(Directive::OpenSession { node: node.as_str().to_owned(), nonce });
    effect
}

/// The offset of the effect that has opened the session. A duplicate means that an earlier attempt opened it.
fn session_offset(verdict: Verdict) -> Result<u64, Fault> {
    match verdict {
        Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset.0),
        verdict => {
            let message = format!("the journal did not open a session: {verdict:?}");
            Err(Fault::new(FaultCode::LogUnavailable, message))
        }
    }
}

/// Opens the session at the leader, and waits until this node has applied the effect. Returns the effect's offset.
///
/// The wait also proves that this node has caught up, like a read index in Raft: everything that was acknowledged
/// earlier precedes the effect in the log.
async fn open_and_catch_up(
    context: ForwardContext<'_>,
    effect: Effect,
    start_wait: Duration,
) -> Result<u64, Fault> {
    let ForwardContext { host, journal, deadlines, node, .. } = context;
    let until = host.now().saturating_add(start_wait);
    if journal.leadership().leader.is_none() {
        tracing::info!(%node, "waiting for a leader");
    }

    // First, get the effect committed.
    let mut logged_at = None;
    let offset = loop {
        let attempt_timeout = start_wait.min(ATTEMPT_TIMEOUT);
        let attempt_until = until.min(host.now().saturating_add(attempt_timeout));
        let opening = pin!(open_at_leader(context, &effect, attempt_until, attempt_timeout));
        // If the cluster has removed this node, both futures fail. The journal is polled first, because its fault names
        // the removal as the reason.
        let opened = match select(journal.failed(), opening).await {
            Either::Left((fault, _)) => return Err(fault),
            Either::Right((opened, _)) => opened,
        };
        match opened {
            // Retry transient faults, such as overload. The effect keeps its id, so it is recorded only once. A full
            // disk is not retried: it may stay full for long, and this node can serve reads without a session.
            Err(fault)
                if fault.is_retryable()
                    && fault.code() != FaultCode::StorageFull
                    && host.now().saturating_add(RETRY_AFTER) < until =>
            {
                let now = host.now();
                if logged_at.is_none_or(|at| now - at >= ATTEMPT_TIMEOUT) {
                    logged_at = Some(now);
                    tracing::warn!(%node, %fault, "cannot open a session yet; trying again");
                }
                host.sleep(RETRY_AFTER).await;
            }
            // Success, a final fault, or a transient fault with no time left for another attempt.
            opened => break opened?,
        }
    };

    // Then wait until this node has applied the effect. The wait is interrupted now and then, to log the progress.
    loop {
        let log_at = until.min(host.now().saturating_add(ATTEMPT_TIMEOUT));
        let caught_up = deadlines.by(log_at, journal.applied().reach(Offset(offset))).await;
        if caught_up == Ok(true) {
            return Ok(offset);
        }
        if let Some(fault) = journal.failure() {
            return Err(fault);
        }
        let applied = journal.applied().get();
        // `Ok(false)` means that the journal has closed, so the offset will never be reached.
        let is_closed = caught_up.is_ok();
        if is_closed || host.now() >= until {
            let message = format!(
                "this node did not catch up with the cluster within {start_wait:?}: it has applied \
                 offset {applied} and needs {offset}"
            );
            return Err(Fault::new(FaultCode::Starting, message));
        }
        let why = journal.degraded();
        tracing::warn!(%node, %applied, needed = offset, why, "catching up with the cluster");
    }
}

/// Commits `effect` at the leader, following failovers until the deadline `until`. Returns the offset of the effect.
///
/// `waited` is only quoted in the fault when the deadline passes.
async fn open_at_leader(
    context: ForwardContext<'_>,
    effect: &Effect,
    until: Duration,
    waited: Duration,
) -> Result<u64, Fault> {
    let ForwardContext { host, journal, deadlines, .. } = context;
    let applied = journal.counted(effect.id, None, effect.payload_hash);
    let mut leader_call = LeaderCall::new(context, applied, until);
    loop {
        match leader_call.next_target().await {
            Ok(Target::Local) => {
                tracing::debug!("opening a session on this node");
                match deadlines.by(until, journal.commit(effect.clone())).await {
                    Ok(Ok(committed)) => return session_offset(committed.verdict),
                    Ok(Err(fault)) if is_retried_at_leader(&fault) => {
                        leader_call.failed_locally(&fault);
                    }
                    Ok(Err(fault)) => return Err(fault),
                    Err(_) => {
                        let why = "this node leads and no majority answers";
                        return Err(no_leader(waited, why));
                    }
                }
            }
            Ok(Target::Remote(leader)) => {
                tracing::debug!(%leader, "opening a session");
                let remaining = until.saturating_sub(host.now());
                let request = effect_request(effect.clone(), remaining);
                match leader_call.send(&leader, request).await {
                    Ok(Some(answer)) => {
                        let offset = answer.offset.ok_or_else(|| {
                            Fault::internal("the leader opened a session without an offset")
                        })?;
                        return Ok(offset.0);
                    }
                    // The attempt has failed. Loop again: `next_target` waits out the backoff.
                    Ok(None) => {}
                    Err(resolution) => return offset_or_fault(resolution, waited),
                }
            }
            Err(resolution) => return offset_or_fault(resolution, waited),
        }
    }
}

/// The result of a call that ended without a response. A passed deadline becomes a fault that tells the operator what
/// to check.
fn offset_or_fault(resolution: Resolution, waited: Duration) -> Result<u64, Fault> {
    match resolution {
        Resolution::Applied(offset) => Ok(offset.0),
        Resolution::Failed(fault) => match fault.code() {
            FaultCode::DeadlineBeforeStart | FaultCode::DeadlineInDoubt => {
                Err(no_leader(waited, fault.message()))
            }
            _ => Err(fault),
        },
    }
}

#[cold]
fn no_leader(start_wait: Duration, why: &str) -> Fault {
    Fault::new(
        FaultCode::LogUnavailable,
        format!(
            "no leader accepted this node within {start_wait:?} ({why}); make sure that a majority \
             of the members runs, and that they reach each other"
        ),
    )
}
