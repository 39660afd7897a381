//! Gives each command of this node its id, and keeps the session open in which the journal remembers these ids.

pub(crate) mod session;

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, MessageId};
use catga_engine::Lookup;
use catga_host::timeout;
use tokio::sync::SetOnce;

use self::session::{Session, SessionAcks};
use crate::base::context::NodeContext;
use crate::command::forward::{Forwarder, catch_up, open_session};

const LOG_TARGET: &str = "catga_runtime::command::ids";

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How often a balanced node checks whether its session is open. It may run only forwarded commands, which would not
/// reveal that.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The ids of one node.
#[derive(Debug)]
pub(crate) struct MessageIds {
    node: Arc<NodeContext>,
    forwarder: Arc<Forwarder>,
    session: Session,
    /// Set once another process has taken the name of this node.
    pub(crate) superseded: SetOnce<Fault>,
}

/// Tells the session on drop whether the id can still be retried.
#[derive(Debug)]
pub(super) struct SessionGuard<'c> {
    ids: &'c MessageIds,
    pub(super) id: MessageId,
    /// False for the id of a peer's session.
    is_local: bool,
    /// True while the outcome of a proposed effect is unknown.
    pub(super) in_doubt: bool,
}

impl MessageIds {
    /// Opens this node's session in the journal.
    pub(super) async fn open(
        node: Arc<NodeContext>,
        forwarder: Arc<Forwarder>,
    ) -> Result<Self, Fault> {
        let host = &*node.host;
        let journal = &*node.journal;
        let wait = node.limits.start_wait;
        let session = match open_session(
            host,
            journal,
            &node.name,
            forwarder.forward_context(),
            wait,
        )
        .await
        {
            Ok(session) => Session::new(session),
            Err(fault) if fault.code() == FaultCode::StorageFull => {
                catch_up(host, journal, wait).await?;
                tracing::warn!(target: LOG_TARGET, node = %node.name, %fault, "the journal is full: this node serves only reads until there is room");
                Session::unopened()
            }
            Err(fault) => return Err(fault),
        };
        Ok(Self { node, forwarder, session, superseded: SetOnce::new() })
    }

    /// Takes a new id, or again the id that a caller of this node retries.
    pub(super) fn take(&self, retried: Option<MessageId>) -> SessionGuard<'_> {
        let id = retried.unwrap_or_else(|| self.session.next_id());
        SessionGuard { ids: self, id, is_local: true, in_doubt: false }
    }

    /// A new id that no effect of this journal gets.
    pub(crate) fn unrecorded(&self) -> MessageId {
        self.take(None).id
    }

    /// An id of the session of a peer.
    pub(super) fn of_peer(&self, id: MessageId) -> SessionGuard<'_> {
        SessionGuard { ids: self, id, is_local: false, in_doubt: false }
    }

    /// Requests a new session, since the journal does not know `id`.
    pub(super) fn note_unknown(&self, id: MessageId) {
        self.session.id_unknown(id);
    }

    /// # Errors
    /// While the node has no session, since the journal was full when it started, or another process
    /// has taken its name.
    pub(super) fn check_session(&self) -> Result<(), Fault> {
        if let Some(fault) = self.superseded.get() {
            return Err(fault.clone());
        }
        if self.session.is_open() {
            return Ok(());
        }
        let message = "the journal has been full since this node started; free disk space, and the node \
                       accepts commands again";
        Err(Fault::new(FaultCode::StorageFull, message))
    }

    pub(crate) fn has_session(&self) -> bool {
        self.session.is_open()
    }

    /// Requests a new session if `fault`, the result of command `id`, shows that the journal closed it.
    pub(crate) fn check_expired(&self, id: MessageId, fault: &Fault) {
        if fault.code() == FaultCode::Expired {
            self.session.id_unknown(id);
        }
    }

    async fn session_closed(&self) {
        if self.forwarder.balancer.balance.is_none() {
            return self.session.closed().await;
        }
        while timeout(&*self.node.host, CHECK_INTERVAL, self.session.closed()).await.is_err() {
            let unused = MessageId::new(self.session.id(), u64::MAX);
            if self.node.journal.lookup(unused, None, 0) == Lookup::Expired {
                self.session.id_unknown(unused);
            }
        }
    }

    /// Opens a new session whenever the journal has closed the current one or was full at the start of
    /// the node. Runs until dropped, or until another process has taken the name of the node.
    ///
    /// A node has one session: opening another closes it. A process that died during its start may have requested a
    /// session. If a slow leader commits that request late, it closes the session of the running process.
    pub(crate) async fn keep_session_open(self: Arc<Self>) {
        loop {
            self.session_closed().await;
            if self.session.is_open() {
                if let Some(peers) = &self.node.peers
                    && peers.has_namesake().await
                {
                    let message = format!(
                        "another process has started as {} while this one did not answer: stop one of them, or \
                         set NODE_ID to another name",
                        self.node.name
                    );
                    tracing::error!(target: LOG_TARGET, node = %self.node.name, "{message}");
                    let _ = self.superseded.set(Fault::new(FaultCode::LogUnavailable, message));
                    return peers.hand_over().await;
                }
                tracing::warn!(target: LOG_TARGET,
                    node = %self.node.name, session = self.session.id().0,
                    "the session was closed, since this node was removed, or the request of an earlier \
                     process of it was committed late; opening another"
                );
            }
            let host = &*self.node.host;
            let journal = &*self.node.journal;
            let wait = self.node.limits.start_wait;
            match open_session(
                host,
                journal,
                &self.node.name,
                self.forwarder.forward_context(),
                wait,
            )
            .await
            {
                Ok(session) => self.session.replace(session),
                Err(fault) => {
                    // A full disk is logged where it is noticed.
                    if fault.code() != FaultCode::StorageFull {
                        tracing::warn!(target: LOG_TARGET, node = %self.node.name, %fault, "cannot open a session; trying again");
                    }
                    host.sleep(RETRY_AFTER).await;
                }
            }
        }
    }
}

impl SessionGuard<'_> {
    /// The acknowledgements that an effect with this id carries.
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
