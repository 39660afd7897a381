//! Gives each command of this node its message id, and keeps the node's session in the journal open.
//!
//! A message id consists of a session and a sequence number. The node opens a session when it starts, and the journal
//! remembers the recorded ids of each open session. That is how a retry with the same id gets the recorded answer
//! instead of running again.
//!
//! | state of the node | event | next state |
//! |---|---|---|
//! | starting | the journal opens a session | open |
//! | starting | the journal is full | without a session, serving only reads |
//! | without a session | the journal has room, and opens a session | open |
//! | open | the journal reports an id as expired that it should still know | closed |
//! | closed | the journal opens a new session | open |
//! | closed | another process has the name of this node | superseded, which is final |
//!
//! [`session`] generates the sequence numbers, and tracks which ids may still be retried.
//!
//! Every effect needs an id. So [`engine_floor`] raises the journal's engine version before the node uses a session.

mod engine_floor;
pub(crate) mod session;

use std::sync::Arc;
use std::time::Duration;

use catga_engine::Lookup;
use catga_host::timeout;
use catga_vocabulary::{Fault, FaultCode, MessageId, SessionId};
use tokio::sync::SetOnce;

use self::session::{Session, SessionAcks};
use crate::base::context::NodeContext;
use crate::command::forward::{Forwarder, catch_up, open_session};
use crate::command::secrets::Secrets;

/// The pause after a failed attempt to open a session.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How often a balanced node (one that runs handlers even as a follower) checks that its session is still open. Other
/// nodes find out when one of their own ids is refused. But a balanced node may run only forwarded commands, whose ids
/// belong to the sessions of its peers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Issues the message ids of one node, and owns its session.
#[derive(Debug)]
pub(crate) struct MessageIds {
    node: Arc<NodeContext>,
    forwarder: Arc<Forwarder>,
    secrets: Arc<Secrets>,
    session: Session,
    /// Set once another process has taken the name of this node, or its journal does not continue its backups. New
    /// commands then fail with this fault.
    pub(crate) superseded: SetOnce<Fault>,
}

/// Holds the id of a command in flight. When dropped, the guard tells the session that the command is done, or that
/// the id must be kept for a retry because the outcome is unknown.
#[derive(Debug)]
pub(super) struct SessionGuard<'c> {
    ids: &'c MessageIds,
    pub(super) id: MessageId,
    /// False if a peer has sent the command. That peer tracks the id in its own session.
    is_local: bool,
    /// True while the outcome of a proposed effect is unknown.
    pub(super) in_doubt: bool,
}

impl MessageIds {
    /// Opens this node's session in the journal. If the journal is full, the node starts without a session, and
    /// [`keep_session_open`](Self::keep_session_open) opens one later.
    pub(super) async fn open(
        node: Arc<NodeContext>,
        forwarder: Arc<Forwarder>,
        secrets: Arc<Secrets>,
    ) -> Result<Self, Fault> {
        let session = match open_usable_session(&node, &forwarder, &secrets).await {
            Ok(session) => Session::new(session),
            Err(fault) if fault.code() == FaultCode::StorageFull => {
                catch_up(&*node.host, &*node.journal, node.limits.start_wait).await?;
                tracing::warn!(node = %node.name, %fault, "the journal is full: this node serves only reads until there is room");
                Session::unopened()
            }
            Err(fault) => return Err(fault),
        };
        Ok(Self { node, forwarder, secrets, session, superseded: SetOnce::new() })
    }

    /// Takes the id for a command that is called on this node: the `retried` id if there is one, or else a new id.
    pub(super) fn take(&self, retried: Option<MessageId>) -> SessionGuard<'_> {
        let id = retried.unwrap_or_else(|| self.session.next_id());
        SessionGuard { ids: self, id, is_local: true, in_doubt: false }
    }

    /// A new id for a command that this journal will not record, such as a call to another application.
    pub(crate) fn unrecorded(&self) -> MessageId {
        self.take(None).id
    }

    /// Wraps an id that a peer has issued. Dropping the guard does not change the session of this node.
    pub(super) fn of_peer(&self, id: MessageId) -> SessionGuard<'_> {
        SessionGuard { ids: self, id, is_local: false, in_doubt: false }
    }

    /// Notes that the journal has reported `id` as expired. For a recent id of the current session, that means that the
    /// journal has closed the session, so a new one is requested.
    pub(super) fn note_unknown(&self, id: MessageId) {
        self.session.id_unknown(id);
    }

    /// Checks that this node has a session in which it can record commands.
    ///
    /// # Errors
    /// When another process has taken the name of this node, or the journal has been full since the node started.
    pub(super) fn check_session(&self) -> Result<(), Fault> {
        if let Some(fault) = self.superseded.get() {
            return Err(fault.clone());
        }
        if self.session.was_opened() {
            return Ok(());
        }

        let message = "the journal has been full since this node started; free disk space, and the node \
                       accepts commands again";
        Err(Fault::new(FaultCode::StorageFull, message))
    }

    /// The current session, which no other process has.
    pub(crate) fn session(&self) -> SessionId {
        self.session.id()
    }

    /// False while the journal has been too full to open a session since this node started.
    pub(crate) fn has_session(&self) -> bool {
        self.session.was_opened()
    }

    /// Inspects the `fault` of the command `id`, and requests a new session if the journal has closed the current one.
    pub(crate) fn check_expired(&self, id: MessageId, fault: &Fault) {
        if fault.code() == FaultCode::Expired {
            self.session.id_unknown(id);
        }
    }

    /// Waits until this node needs a new session.
    async fn session_closed(&self) {
        let is_balanced = self.forwarder.balancer.balance.is_some();
        if !is_balanced {
            return self.session.closed().await;
        }

        while timeout(&*self.node.host, CHECK_INTERVAL, self.session.closed()).await.is_err() {
            // Probe with the highest possible sequence number. It is never used, so the journal reports it as expired
            // only if the whole session is closed.
            let probe = MessageId::new(self.session.id(), u64::MAX);
            if self.node.journal.lookup(probe, None, 0) == Lookup::Expired {
                self.session.id_unknown(probe);
            }
        }
    }

    /// Opens a new session whenever the journal has closed the current one, or was full when the node started. Runs
    /// until it is dropped, or until another process has taken the name of this node.
    ///
    /// The journal keeps one session for each node name, so opening a session closes the previous one. This can hit a
    /// healthy node: an earlier process requests a session and dies during its start, and a slow leader commits that
    /// request only after the running process has opened its own session.
    pub(crate) async fn keep_session_open(self: Arc<Self>) {
        loop {
            self.session_closed().await;

            if self.session.was_opened() {
                if let Some(peers) = &self.node.peers
                    && peers.has_namesake().await
                {
                    // A new session would close the session of the other process, so this process gives up. If it
                    // leads, it transfers its leadership.
                    self.mark_superseded();
                    return peers.hand_over().await;
                }
                tracing::warn!(node = %self.node.name, session = self.session.id().0,
                    "the session was closed, since this node was removed, or the request of an earlier \
                     process of it was committed late; opening another"
                );
            }

            match open_usable_session(&self.node, &self.forwarder, &self.secrets).await {
                Ok(session) => self.session.replace(session),
                Err(fault) => {
                    // The code that notices a full disk has already logged it.
                    if fault.code() != FaultCode::StorageFull {
                        tracing::warn!(node = %self.node.name, %fault, "cannot open a session; trying again");
                    }
                    // The session stays closed, so the next round tries again.
                    self.node.host.sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// Logs that another process has taken the name of this node, and makes all new commands fail.
    fn mark_superseded(&self) {
        let message = format!(
            "another process has started as {} while this one did not answer: stop one of them, or \
             set NODE_ID to another name",
            self.node.name
        );
        tracing::error!(node = %self.node.name, "{message}");
        let _ = self.superseded.set(Fault::new(FaultCode::LogUnavailable, message));
    }
}

/// Opens a session, and returns it once the journal has an engine version that this build writes.
async fn open_usable_session(
    node: &NodeContext,
    forwarder: &Forwarder,
    secrets: &Secrets,
) -> Result<SessionId, Fault> {
    let context = forwarder.forward_context();
    let wait = node.limits.start_wait;
    let session = open_session(&*node.host, &*node.journal, &node.name, context, wait).await?;
    Box::pin(engine_floor::raise(node, secrets, session)).await?;
    Ok(session)
}

impl SessionGuard<'_> {
    /// The ids of this session that the engine may forget. An effect with this guard's id carries them to the engine.
    pub(super) fn acks(&self) -> SessionAcks {
        let MessageIds { node, session, .. } = self.ids;
        session.acks(self.id, || (node.host.now(), node.journal.low_water(self.id.session)))
    }
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        if !self.is_local {
            return;
        }
        let session = &self.ids.session;
        if self.in_doubt {
            session.keep(self.id, self.ids.node.host.now());
        } else {
            session.finish(self.id);
        }
    }
}
