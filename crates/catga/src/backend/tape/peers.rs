use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection, Host};
use catga_journal::{FillLevel, Journal};
use catga_runtime::{
    CertificateStatus, MemberState, MemberStatus, MembershipChange, MembershipError, PeerCalls,
    PeerError, PeerRequests,
};
use catga_tape::{CallError, Courier, Peers, RequestHandler, TapeNode};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::connect::{PeerPort, Transport};
use super::former_members::FormerMembers;

/// The first byte of a request to remove a former member; the name follows. No runtime request begins with this byte,
/// since protobuf has no field 0.
const REMOVE: u8 = 0;

/// How long a peer may take to answer a request of this module.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// Connects the runtime with the other nodes of the application.
pub(super) struct TapePeers {
    host: Arc<dyn Host>,
    journal: Arc<dyn Journal>,
    peers: Peers,
    courier: Arc<dyn Courier>,
    port: Option<Arc<dyn PeerPort>>,
    former: Arc<Mutex<FormerMembers>>,
}

impl TapePeers {
    pub(super) fn new(host: Arc<dyn Host>, opened: TapeNode, transport: Transport) -> Self {
        let TapeNode { journal, peers, .. } = opened;
        let Transport { courier, port } = transport;
        Self {
            host,
            journal,
            peers,
            courier,
            port: port.map(|(_, port)| port),
            former: Arc::default(),
        }
    }

    fn member(&self, name: &NodeName) -> Result<MemberStatus, MembershipError> {
        let members = self.members();
        members.iter().find(|member| member.name == *name).cloned().ok_or_else(|| {
            let members = members.iter().map(|member| member.name.to_string()).collect();
            MembershipError::NoSuchMember { name: name.clone(), members }
        })
    }

    async fn remove(&self, name: &NodeName) -> Result<(), MembershipError> {
        match self.peers.forget(name).await {
            // The log does not list a former member.
            Ok(()) | Err(MembershipError::NoSuchMember { .. }) => {}
            Err(error) => return Err(error),
        }
        self.former.lock().remove(name);
        let request = Bytes::from([&[REMOVE], name.as_str().as_bytes()].concat());
        let own = &self.courier.address().name;
        for member in self.members() {
            if member.name != *own && member.state != MemberState::Unreachable {
                // A node that misses this request drops the member when its session closes, or after `MEMBER_FOR`.
                let _ = self.peers.call(&member.name, request.clone(), ANSWER_WAIT).await;
            }
        }
        Ok(())
    }
}

impl PeerCalls for TapePeers {
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.peers.call(to, request, within)
    }

    fn serve(&self, runtime: Arc<dyn PeerRequests>) {
        self.peers.serve(Arc::new(RequestAdapter { runtime, former: Arc::clone(&self.former) }));
    }

    fn members(&self) -> Vec<MemberStatus> {
        let mut members = self.peers.members().into_iter().map(|member| member.status).collect();
        let sessions = self.journal.nodes();
        let active = self.journal.engine().active;
        self.former.lock().add_to(&mut members, &sessions, active, self.host.now());
        members
    }

    fn may_lead_alone(&self) -> bool {
        true
    }

    fn held(&self) -> Vec<FillLevel> {
        let of_port = self.port.iter().flat_map(|port| port.held());
        self.peers.held().into_iter().chain(of_port).collect()
    }

    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let member = self.member(change.member())?;
            match &change {
                MembershipChange::Remove(name) => self.remove(name).await,
                MembershipChange::Lead(name) if member.state == MemberState::Unreachable => {
                    Err(MembershipError::Refused(format!("{name} is unreachable")))
                }
                MembershipChange::Lead(name) => self.peers.transfer_leadership(name).await,
                _ => Err(MembershipError::Refused(
                    "nodes whose journal is on a server have no votes: each of them may lead"
                        .to_owned(),
                )),
            }
        })
    }

    fn has_namesake(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let own = &self.courier.address().name;
            let found = self.courier.discover(ANSWER_WAIT).await;
            for namesake in found.iter().filter(|address| address.name == *own) {
                // A discovered process may have stopped. A running process answers or rejects any request.
                let answer = self.courier.call(namesake, Bytes::new(), ANSWER_WAIT).await;
                if matches!(answer, Ok(_) | Err(CallError::SameName)) {
                    return true;
                }
            }
            false
        })
    }

    fn certificate(&self) -> Option<CertificateStatus> {
        self.port.as_ref()?.certificate()
    }

    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        match &self.port {
            Some(port) => port.reload_certificate(),
            None => Box::pin(ready(Ok(false))),
        }
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        match &self.port {
            Some(port) => port.accept(connection),
            None => Box::pin(ready(())),
        }
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        self.peers.hand_over()
    }
}

/// Passes the requests of other nodes to the runtime.
struct RequestAdapter {
    runtime: Arc<dyn PeerRequests>,
    former: Arc<Mutex<FormerMembers>>,
}

impl RequestHandler for RequestAdapter {
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes> {
        let Some((&REMOVE, name)) = request.split_first() else {
            return self.runtime.handle(from, request);
        };
        self.former.lock().remove(&NodeName::new(String::from_utf8_lossy(name)));
        Box::pin(ready(Bytes::new()))
    }
}

catga_host::debug_fields!(TapePeers { courier, .. });
