use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection, Host};
use catga_journal::{FillLevel, Replica};
use catga_raft::{Member, Peer, Peers, RaftLog, Serve, Topic, TransferOutcome};
#[cfg(feature = "tls")]
use catga_runtime::CertificateStatus;
use catga_runtime::{
    MemberStatus, MembershipChange, MembershipError, PeerCalls, PeerError, PeerRequests,
};
use catga_vocabulary::NodeName;

/// How long a change of the membership may take, including the time in which a learner catches up.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects the runtime with the other members of the cluster.
pub(super) struct ClusterPeers {
    pub(super) host: Arc<dyn Host>,
    pub(super) member: Arc<Member>,
    pub(super) replica: Arc<Replica<RaftLog>>,
    pub(super) trusts_network: bool,
}

impl PeerCalls for ClusterPeers {
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let Some(recipient) = self.replica.log().recipient(to) else {
            let why = format!("{to} is not a member of the cluster");
            return Box::pin(std::future::ready(Err(PeerError::NotSent(why))));
        };
        self.member.transport().call(&recipient, Topic::Application, vec![request], within)
    }

    fn serve(&self, handler: Arc<dyn PeerRequests>) {
        self.member.serve(Arc::new(RequestAdapter(handler)));
    }

    fn members(&self) -> Vec<MemberStatus> {
        self.replica.log().members()
    }

    fn is_changing(&self) -> bool {
        self.replica.log().is_joint()
    }

    fn trusts_network(&self) -> bool {
        self.trusts_network
    }

    fn held(&self) -> Vec<FillLevel> {
        self.member.transport().held()
    }

    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(
            async move { self.replica.log().change(&*self.host, &change, CHANGE_TIMEOUT).await },
        )
    }

    #[cfg(feature = "tls")]
    fn certificate(&self) -> Option<CertificateStatus> {
        let certificate = self.member.transport().credentials()?.certificate();
        let lifetime = certificate.not_after.saturating_sub(certificate.not_before);
        let status = CertificateStatus::new(certificate.valid_for, lifetime);
        Some(match certificate.reload_failure {
            Some(error) => status.with_refused(error.to_string()),
            None => status,
        })
    }

    #[cfg(feature = "tls")]
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async {
            let Some(credentials) = self.member.transport().credentials() else { return Ok(false) };
            let reloaded = credentials.reload_on_thread().await;
            reloaded.map_err(|error| error.to_string())
        })
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        let transport = self.member.transport().clone();
        Box::pin(async move { transport.accept(connection).await })
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            match self.replica.log().transfer_leadership().await {
                Ok(TransferOutcome::NotLeader) => {}
                Ok(transferred) => tracing::info!(?transferred, "transferred the leadership"),
                Err(fault) => tracing::warn!(%fault, "cannot transfer the leadership"),
            }
        })
    }
}

/// Passes requests of other nodes from the transport to the runtime.
struct RequestAdapter(Arc<dyn PeerRequests>);

impl Serve for RequestAdapter {
    fn serve(
        &self,
        from: &Peer,
        _: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let answer = self.0.handle(&from.name, request);
        Box::pin(async move { Ok(answer.await) })
    }
}

catga_host::debug_fields!(ClusterPeers { member, .. });
