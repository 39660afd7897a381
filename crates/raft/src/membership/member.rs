//! A member of a cluster, on a data directory.
//!
//! [`MemberOptions`] go in. [`Member::prepare`] locks the directory and creates the transport, and [`Member::open`]
//! returns the journal once the node has bootstrapped or joined its cluster. The [`peer_request_router`] passes each
//! request of a peer to the handler of its topic.

mod options;
mod peer_request_router;

use std::collections::BTreeSet;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use catga_journal::{Journal, Log, Replica};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::future::select;

pub use self::options::MemberOptions;
use self::peer_request_router::{LogHandlers, PeerRequestRouter};
#[cfg(feature = "tls")]
use crate::Credentials;
use crate::membership::bootstrap::{
    Bootstrap, agree_on_membership, check_no_rival, check_unmarked,
};
use crate::membership::change::MembershipChanger;
use crate::membership::join::{JoinClient, JoinHandler, JoinedRole};
use crate::membership::monitor::MembershipMonitor;
use crate::raft::leader_retry::STEP_INTERVAL;
use crate::raft::quorum::QUORUM_ADVICE;
use crate::storage::open::{open_journal, run_on_thread};
use crate::storage::repair::SegmentFetcher;
use crate::{
    Address, DataDir, FoundingGate, InitialMembership, Options, Peer, PeerTransport, RaftLog,
    Recipient, Secret, Serve,
};

/// A node that its peers can reach; its journal is not open yet.
///
/// Pass the peers' connections to [`transport`](Self::transport). The node stops when the last
/// clones of the transport and of the journal are dropped.
pub struct Member {
    host: Arc<dyn Host>,
    options: MemberOptions,
    dir: DataDir,
    me: Peer,
    bootstrap: Arc<Bootstrap>,
    transport: PeerTransport,
    router: Arc<PeerRequestRouter>,
}

impl Member {
    /// Locks the data directory and creates the transport for `options`. Connects to no peer yet.
    ///
    /// # Errors
    /// When the directory cannot be used; it is unchanged then.
    ///
    /// # Cancel safety
    /// Dropping the future releases the directory.
    pub fn prepare(
        host: Arc<dyn Host>,
        options: MemberOptions,
    ) -> BoxFuture<'static, Result<Self, Fault>> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(async move {
            run_on_thread(&host.clone(), Self::prepare_on_this_thread(host, options)).await
        })
    }

    async fn prepare_on_this_thread(
        host: Arc<dyn Host>,
        options: MemberOptions,
    ) -> Result<Self, Fault> {
        let node = &options.data.replica.node;
        #[cfg(feature = "tls")]
        let credentials = {
            let load = |tls| Credentials::load(host.clone(), tls, &options.cluster, node);
            let loaded = options.tls.clone().map(load).transpose();
            loaded.map_err(|error| Fault::new(FaultCode::LogUnavailable, error.to_string()))?
        };
        let local_secret = local_secret(&*host, &options)?;
        let dir = DataDir::open(&host, &options.data.dir, node).await?;
        check_unmarked(&dir).inspect_err(|_| dir.release())?;
        let identity = dir.identity();
        let me = Peer { name: identity.name.clone(), id: identity.id, store: identity.store };
        let files = (dir.files(), dir.initial_membership());
        let cluster = options.cluster.clone();
        let members = options.members.iter().map(ToString::to_string).collect();
        let version = options.data.replica.engine_version_max;
        let bootstrap =
            Bootstrap::open(Arc::clone(&host), files, me.clone(), cluster, members, version);
        let bootstrap = bootstrap.map_err(Fault::from).inspect_err(|_| dir.release())?;
        if dir.has_log().inspect_err(|_| dir.release())? {
            bootstrap.note_log();
        }
        let mut link_options = options.link_options(me.clone());
        link_options.local_secret = local_secret;
        #[cfg(feature = "tls")]
        let link_options = match credentials {
            Some(credentials) => link_options.with_tls(credentials),
            None => link_options,
        };
        let transport = PeerTransport::new(Arc::clone(&host), link_options);
        let first = bootstrap.clone();
        transport.proofs().set_membership(Arc::new(move |peer| first.contains(peer)));
        let router = Arc::new(PeerRequestRouter::new(bootstrap.clone()));
        transport.serve(Arc::clone(&router) as Arc<dyn Serve>);
        Ok(Self { host, options, dir, me, bootstrap, transport, router })
    }

    /// The transport to the peers.
    pub fn transport(&self) -> &PeerTransport {
        &self.transport
    }

    /// The data directory.
    pub fn dir(&self) -> &DataDir {
        &self.dir
    }

    /// Sets the handler of the topic [`Application`](crate::Topic::Application), once. Requests are
    /// rejected until then.
    pub fn serve(&self, handler: Arc<dyn Serve>) {
        self.router.set_application(handler);
    }

    /// Opens the journal. Bootstraps the cluster with the other members if it is new, and joins it
    /// otherwise.
    ///
    /// The node may still be catching up when this returns.
    ///
    /// # Errors
    /// When the data cannot be used, or on a [`BootstrapError`](crate::BootstrapError).
    ///
    /// # Cancel safety
    /// Dropping the future stops the node. An adopted initial membership stays.
    pub fn open(&self) -> BoxFuture<'_, Result<Arc<Replica<RaftLog>>, Fault>> {
        self.open_with_gate(None)
    }

    /// As [`open`](Self::open), but a new cluster waits for the permission of `gate`, without a timeout.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    ///
    /// # Cancel safety
    /// As for [`open`](Self::open).
    pub fn open_with_gate<'a>(
        &'a self,
        gate: Option<&'a dyn FoundingGate>,
    ) -> BoxFuture<'a, Result<Arc<Replica<RaftLog>>, Fault>> {
        Box::pin(async move {
            let opened = self.open_journal_and_join(gate).await;
            opened.inspect_err(|_| self.dir.release())
        })
    }

    async fn open_journal_and_join(
        &self,
        gate: Option<&dyn FoundingGate>,
    ) -> Result<Arc<Replica<RaftLog>>, Fault> {
        let Self { host, options, dir, .. } = self;
        // A node with a log already belongs to a cluster.
        let has_log = dir.has_log()?;
        if !has_log {
            self.transport.connect_to(&options.members);
        }
        if has_log && self.bootstrap.initial().is_none() {
            // The node ran without peers so far. It becomes a cluster of one, which other nodes can join.
            let incarnation = dir.identity().incarnation;
            let cluster = &options.cluster;
            let own = &options.address;
            let version = options.data.replica.engine_version_max;
            let initial = InitialMembership::single(cluster, incarnation, &self.me, own, version);
            self.bootstrap.adopt(&initial).await?;
        }
        let own = &options.address;
        let wait_max = options.start_timeout;
        let initial = agree_on_membership(
            &**host,
            &self.transport,
            &self.bootstrap,
            own,
            has_log,
            wait_max,
            gate,
        )
        .await?;
        let mut raft = Options::new(self.me.id, host.random());
        raft.election_timeout = options.election_timeout;
        raft.heartbeat_interval = options.heartbeat_interval;
        raft.is_always_bulk = options.is_always_bulk;
        let replica = {
            let host = Arc::clone(host);
            let dir = dir.clone();
            let data = options.data.clone();
            let cluster = initial.cluster.clone();
            let transport = self.transport.clone();
            let incarnation = initial.incarnation;
            let others =
                self.known_addresses(&initial).into_iter().filter(|address| address != own);
            let others: Vec<_> = others.map(|address| Recipient { address, id: None }).collect();
            let open = async move {
                let own_host = Arc::clone(&host);
                let peers = Arc::new(transport.clone());
                let fetcher = SegmentFetcher::new(peers.clone(), &raft);
                fetcher.fill_gaps(&*host, (dir.files(), &dir.journal()), &others).await;
                let cluster = Some((&*cluster, transport));
                let opened =
                    open_journal(&host, &dir, data, incarnation, cluster, |store, applier| {
                        Box::pin(async move {
                            let log = RaftLog::open(&own_host, raft, store, peers, applier).await;
                            log.map_err(|error| {
                                Fault::new(FaultCode::LogUnavailable, error.to_string())
                            })
                        })
                    });
                opened.await
            };
            run_on_thread(&self.host, open).await?
        };
        let joined = self.join(&replica, &initial, has_log).await;
        if let Err(fault) = joined {
            // The journal's failure is more specific than that of the log.
            let fault = replica.failure().unwrap_or(fault);
            replica.log().shutdown().await;
            return Err(fault);
        }
        Ok(replica)
    }

    /// The configured addresses, and those of the first members.
    fn known_addresses(&self, initial: &InitialMembership) -> BTreeSet<Address> {
        let first = initial.members.values().map(|member| Address::from(&*member.address));
        self.options.members.iter().cloned().chain(first).collect()
    }

    /// Joins the cluster with the opened log, and starts the membership monitor.
    async fn join(
        &self,
        replica: &Arc<Replica<RaftLog>>,
        initial: &InitialMembership,
        has_log: bool,
    ) -> Result<(), Fault> {
        let Self { options, me, .. } = self;
        let log = replica.log();
        if has_log && initial.contains(me) && initial.members.len() == 1 && log.members().len() == 1
        {
            let others = options.members.iter().filter(|address| **address != options.address);
            let others: Vec<_> = others.cloned().collect();
            check_no_rival(&self.transport, &self.bootstrap, &self.dir, &others).await?;
        }
        let members = options.members.iter().map(ToString::to_string).collect();
        let journal = Arc::downgrade(replica);
        let engine = move || journal.upgrade().map(|journal| journal.engine());
        let raft = log.raft().clone();
        let join_handler = JoinHandler {
            raft,
            members,
            incarnation: initial.incarnation,
            engine: Arc::new(engine),
            disk_space: log.disk_space(),
        };
        let changer = MembershipChanger::of(log);
        let log_handler = log.serve.clone();
        let join = join_handler.clone();
        self.router.set_log(LogHandlers { log: log_handler, join, changer: changer.clone() });
        let first = self.bootstrap.clone();
        let known = join_handler.clone();
        self.transport.proofs().set_membership(Arc::new(move |peer| {
            match known.membership_log_id() {
                Some(_) => known.is_member(peer),
                None => first.contains(peer),
            }
        }));
        if initial.is_initialized_by(me) {
            log.initialize_if_new(initial.nodes()).await?;
        }
        let configured: BTreeSet<Address> = options.members.iter().cloned().collect();
        let others = self.known_addresses(initial);
        // A node with a log knows the other members from it.
        let linked = if has_log { BTreeSet::new() } else { configured };
        let host = Arc::clone(&self.host);
        let transport = self.transport.clone();
        let own = (me.clone(), options.address.clone());
        let is_initial = initial.contains(me);
        let mut join_client =
            JoinClient::new(host, transport, own, others, linked, join_handler, is_initial);
        // A first member is a voter and need not wait for a leader.
        let joined = if is_initial {
            Ok(())
        } else {
            let joining = pin!(self.join_others(&mut join_client, has_log));
            select(joining, pin!(self.until_failure(replica))).await.factor_first().0
        };
        let raft = log.raft().clone();
        let rejected = log.rejected.clone();
        let monitor = MembershipMonitor {
            raft,
            join_client,
            changer,
            disk_space: log.disk_space(),
            rejected,
        };
        // The monitor stops with the log.
        drop(self.host.spawn("membership", Box::pin(monitor.run())));
        joined
    }

    /// Fails once the journal has stopped. The leader would wait for ever for it to catch up.
    async fn until_failure(&self, replica: &Replica<RaftLog>) -> Result<(), Fault> {
        loop {
            self.host.sleep(STEP_INTERVAL).await;
            replica.failure().map_or(Ok(()), Err)?;
        }
    }

    /// Waits until a leader has added this node to the cluster. A former member (`has_log`) waits
    /// without a timeout: the quorum may need its vote.
    async fn join_others(&self, join_client: &mut JoinClient, has_log: bool) -> Result<(), Fault> {
        let options = &self.options;
        tracing::info!(cluster = options.cluster, "joining the cluster");
        let joined = loop {
            if let Some(joined) = join_client.join(options.start_timeout).await? {
                break joined;
            }
            let message = format!(
                "no leader has added this node to the cluster within {:?}: a quorum of its voters \
                 must be running. {QUORUM_ADVICE}",
                options.start_timeout
            );
            if !has_log {
                return Err(Fault::new(FaultCode::LogUnavailable, message));
            }
            tracing::warn!("{message}; still waiting");
        };
        match joined {
            JoinedRole::Voter => tracing::info!("joined the cluster as a voter"),
            JoinedRole::Learner => tracing::info!("joined the cluster as a learner"),
        }
        Ok(())
    }
}

/// The local secret, if peers may authenticate with it. It is generated only if no other secret was configured.
fn local_secret(host: &dyn Host, options: &MemberOptions) -> Result<Option<Secret>, Fault> {
    let Some(local) = &options.local_secret else { return Ok(None) };
    let found = match &options.secret {
        None => local.find_or_create(host).map(Some),
        Some(_) => Ok(local.find().unwrap_or_else(|error| {
            tracing::debug!(%error, "no local secret: members must prove the configured secret");
            None
        })),
    };
    found.map_err(|error| Fault::new(FaultCode::LogUnavailable, error.to_string()))
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("me", &self.me)
            .field("cluster", &self.options.cluster)
            .finish_non_exhaustive()
    }
}
