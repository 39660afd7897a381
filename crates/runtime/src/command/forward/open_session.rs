use std::pin::pin;
use std::time::Duration;

use catga_core::{
    AttemptId, Fault, FaultCode, MessageId, NodeName, Offset, ReadLevel, SessionId, Timestamp,
};
use catga_engine::{Directive, Effect, Verdict};
use catga_host::{Host, timeout};
use catga_journal::Journal;
use futures_util::future::{Either, select};

use super::{ForwardContext, LeaderCall, Resolution, Target, effect_request, is_retried_at_leader};

const LOG_TARGET: &str = "catga_runtime::command::forward::open_session";

const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The timeout of one attempt to find a leader. A warning with the reason is logged after it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Opens a session for `node` in the journal, at the leader if there are peers.
///
/// # Errors
/// When that fails or takes longer than `start_wait`.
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
            let committed = timeout(host, start_wait, journal.commit(effect));
            let committed = committed.await.map_err(|_| {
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
/// # Errors
/// When no leader confirms that within `start_wait`.
pub(crate) async fn catch_up(
    host: &dyn Host,
    journal: &dyn Journal,
    start_wait: Duration,
) -> Result<(), Fault> {
    let until = host.now().saturating_add(start_wait);
    loop {
        match journal.head(ReadLevel::Linearizable).await {
            Err(fault)
                if fault.is_retryable() && host.now().saturating_add(RETRY_AFTER) < until =>
            {
                host.sleep(RETRY_AFTER).await;
            }
            head => return head.map(drop),
        }
    }
}

fn session_effect(host: &dyn Host, node: &NodeName) -> Effect {
    let nonce = host.random();
    let id = MessageId::new(SessionId::default(), nonce);
    let mut effect = Effect::new(id, AttemptId { message: id, term: 0, sequence: 0 });
    effect.at = Timestamp::from_millis(host.wall_ms());
    effect.directive = Some(Directive::OpenSession { node: node.as_str().to_owned(), nonce });
    effect
}

fn session_offset(verdict: Verdict) -> Result<u64, Fault> {
    match verdict {
        Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset.0),
        verdict => {
            let message = format!("the journal did not open a session: {verdict:?}");
            Err(Fault::new(FaultCode::LogUnavailable, message))
        }
    }
}

/// Opens the session at the leader and waits until this node has applied that.
///
/// Like a read index, this shows that the node has caught up: the effect follows everything that was
/// acknowledged before.
async fn open_and_catch_up(
    context: ForwardContext<'_>,
    effect: Effect,
    start_wait: Duration,
) -> Result<u64, Fault> {
    let ForwardContext { host, journal, deadlines, node, .. } = context;
    let until = host.now().saturating_add(start_wait);
    if journal.leadership().leader.is_none() {
        tracing::info!(target: LOG_TARGET, %node, "waiting for a leader");
    }
    let mut logged_at = None;
    let offset = loop {
        let attempt = start_wait.min(ATTEMPT_TIMEOUT);
        let attempt_until = until.min(host.now().saturating_add(attempt));
        let opening = pin!(open_at_leader(context, &effect, attempt_until, attempt));
        // The journal fails for good when the cluster has removed this node, and its fault says so. It is
        // polled first, since the session fails then too.
        let opened = match select(journal.failed(), opening).await {
            Either::Left((fault, _)) => return Err(fault),
            Either::Right((opened, _)) => opened,
        };
        match opened {
            // Retry transient faults, such as overload. The effect keeps its id, so that it is recorded once. A full
            // disk is not retried here: it may last long, and this node can serve reads meanwhile.
            Err(fault)
                if fault.is_retryable()
                    && fault.code() != FaultCode::StorageFull
                    && host.now().saturating_add(RETRY_AFTER) < until =>
            {
                let now = host.now();
                if logged_at.is_none_or(|at| now - at >= ATTEMPT_TIMEOUT) {
                    logged_at = Some(now);
                    tracing::warn!(target: LOG_TARGET, %node, %fault, "cannot open a session yet; trying again");
                }
                host.sleep(RETRY_AFTER).await;
            }
            opened => break opened?,
        }
    };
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
        if caught_up.is_ok() || host.now() >= until {
            let message = format!(
                "this node did not catch up with the cluster within {start_wait:?}: it has applied \
                 offset {applied} and needs {offset}"
            );
            return Err(Fault::new(FaultCode::Starting, message));
        }
        let why = journal.degraded();
        tracing::warn!(target: LOG_TARGET, %node, %applied, needed = offset, why, "catching up with the cluster");
    }
}

/// Returns the offset of the opened session.
async fn open_at_leader(
    context: ForwardContext<'_>,
    effect: &Effect,
    until: Duration,
    start_wait: Duration,
) -> Result<u64, Fault> {
    let ForwardContext { host, journal, deadlines, .. } = context;
    let applied = journal.counted(effect.id, None, effect.payload_hash);
    let mut leader_call = LeaderCall::new(context, applied, until);
    loop {
        match leader_call.next_target().await {
            Ok(Target::Local) => {
                tracing::debug!(target: LOG_TARGET, "opening a session on this node");
                match deadlines.by(until, journal.commit(effect.clone())).await {
                    Ok(Ok(committed)) => return session_offset(committed.verdict),
                    Ok(Err(fault)) if is_retried_at_leader(&fault) => {
                        leader_call.failed_locally(&fault);
                    }
                    Ok(Err(fault)) => return Err(fault),
                    Err(_) => {
                        let why = "this node leads and no majority answers";
                        return Err(no_leader(start_wait, why));
                    }
                }
            }
            Ok(Target::Remote(leader)) => {
                tracing::debug!(target: LOG_TARGET, %leader, "opening a session");
                let remaining = until.saturating_sub(host.now());
                let request = effect_request(effect.clone(), remaining);
                match leader_call.send(&leader, request).await {
                    Ok(Some(answer)) => {
                        let offset = answer.offset.ok_or_else(|| {
                            Fault::internal("the leader opened a session without an offset")
                        })?;
                        return Ok(offset.0);
                    }
                    Ok(None) => {}
                    Err(resolution) => return resolved(resolution, start_wait),
                }
            }
            Err(resolution) => return resolved(resolution, start_wait),
        }
    }
}

fn resolved(resolution: Resolution, start_wait: Duration) -> Result<u64, Fault> {
    match resolution {
        Ok(offset) => Ok(offset.0),
        Err(fault) => match fault.code() {
            FaultCode::DeadlineBeforeStart | FaultCode::DeadlineInDoubt => {
                Err(no_leader(start_wait, fault.message()))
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
