pub(crate) mod session;

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, MessageId};
use catga_engine::Lookup;
use catga_host::timeout;

use crate::command::commit::Committer;
use crate::command::forward::open_session;

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How often a balanced node checks whether its session is open. It may run only forwarded commands, which would not
/// reveal that.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Committer {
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
        if self.balance.is_none() {
            return self.session.closed().await;
        }
        while timeout(&*self.host, CHECK_INTERVAL, self.session.closed()).await.is_err() {
            let unused = MessageId::new(self.session.id(), u64::MAX);
            if self.journal.lookup(unused, None, 0) == Lookup::Expired {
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
                if let Some(peers) = &self.peers
                    && peers.has_namesake().await
                {
                    let message = format!(
                        "another process has started as {} while this one did not answer: stop one of them, or \
                         set NODE_ID to another name",
                        self.name
                    );
                    tracing::error!(node = %self.name, "{message}");
                    let _ = self.superseded.set(Fault::new(FaultCode::LogUnavailable, message));
                    return peers.hand_over().await;
                }
                tracing::warn!(
                    node = %self.name, session = self.session.id().0,
                    "the session was closed, since this node was removed, or the request of an earlier \
                     process of it was committed late; opening another"
                );
            }
            let (host, journal) = (&*self.host, &*self.journal);
            let wait = self.limits.start_wait;
            match open_session(host, journal, &self.name, self.forward_context(), wait).await {
                Ok(session) => self.session.replace(session),
                Err(fault) => {
                    // A full disk is logged where it is noticed.
                    if fault.code() != FaultCode::StorageFull {
                        tracing::warn!(node = %self.name, %fault, "cannot open a session; trying again");
                    }
                    host.sleep(RETRY_AFTER).await;
                }
            }
        }
    }
}
