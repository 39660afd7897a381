use std::path::PathBuf;
use std::time::Duration;

use super::aggregate::{JoinTokenAggregate, JoinTokenCreated, JoinTokenRedeemed};
use super::authority::Authority;
use super::join_tokens::JoinTokens;
use super::proof::SignedFields;
use super::{
    CreateJoinToken, EnrolmentError, GetJoinToken, IssueCertificate, IssuedCertificate,
    JoinRequest, JoinTokenStatus, RedeemJoinToken,
};
use crate::http::post;
use crate::status::NodeName;
use crate::{Answer, Environment, Fault, NodeHandle, Routes, Timestamp, Tx, View, Wiring, service};

/// The service that manages join tokens and signs certificates for new nodes. See the [module](super).
///
/// To try it with the order service, run `order-cluster certificates --keep-ca-key`, and start the cluster with
/// `order-cluster --tls certificates`.
pub struct Enrolment {
    node: NodeHandle,
    tokens: View<JoinTokens>,
    cluster: String,
    authority: Authority,
}

impl Enrolment {
    /// Creates the service for the cluster with the id `cluster`. It can sign certificates only with a
    /// [CA](Self::ca) and its [key](Self::ca_key).
    pub fn new(wiring: &mut Wiring, cluster: impl Into<String>) -> Self {
        let valid_for = Duration::from_secs(365 * 24 * 3600);
        Self {
            node: wiring.node_handle(),
            tokens: wiring.projection(),
            cluster: cluster.into(),
            authority: Authority { ca: None, key: None, valid_for },
        }
    }

    /// Sets the file with the CA certificate in PEM, which peers trust (`CLUSTER_TLS_CA`). If it has several,
    /// the one that belongs to the key is used.
    #[must_use]
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.authority.ca = Some(file.into());
        self
    }

    /// Sets the file with the private key of the CA in PEM, PKCS #8 (`CLUSTER_TLS_CA_KEY`). A reader of this
    /// file can impersonate any node, so store it on few nodes; the others reject requests for
    /// certificates. It is read for each certificate, and not kept in memory.
    #[must_use]
    pub fn ca_key(mut self, file: impl Into<PathBuf>) -> Self {
        self.authority.key = Some(file.into());
        self
    }

    /// Sets how long certificates are valid (365 days, and at most a hundred years). Nodes do not renew them
    /// automatically, and a node with an expired certificate loses its peers. [`Health`](crate::status::Health)
    /// warns when a quarter of the time is left.
    #[must_use]
    pub fn valid_for(mut self, valid_for: Duration) -> Self {
        self.authority.valid_for = valid_for;
        self
    }

    /// Overrides the files with the environment variables `CLUSTER_TLS_CA` and `CLUSTER_TLS_CA_KEY`.
    #[must_use]
    pub fn with_env(mut self) -> Self {
        let variables = Environment::of_process();
        // An invalid path is reported when the file is read.
        let file = |name| variables.path(name).unwrap_or_else(|wrong| Some(wrong.value.into()));
        self.authority.ca = file("CLUSTER_TLS_CA").or(self.authority.ca);
        self.authority.key = file("CLUSTER_TLS_CA_KEY").or(self.authority.key);
        self
    }

    /// Adds the routes `POST /cluster/join-tokens` for operators, and `POST /cluster/certificates` for new
    /// nodes.
    pub fn routes(routes: Routes) -> Routes {
        let create = post::<CreateJoinToken>().for_operators();
        routes
            .route("/cluster/join-tokens", create)
            .route(JoinRequest::PATH, post::<IssueCertificate>().open())
    }

    fn check_signature(&self, request: &IssueCertificate) -> Result<(), EnrolmentError> {
        let IssueCertificate { token, name, node_key, signature } = request;
        let statement = SignedFields { cluster: &self.cluster, name, node_key };
        let is_valid = statement.verify(token, signature);
        if is_valid { Ok(()) } else { Err(EnrolmentError::NotSigned) }
    }

    fn is_member(&self, name: &str) -> Result<bool, Fault> {
        let name = NodeName::new(name);
        let status = self.node.get()?.cluster().status();
        Ok(status.members.iter().any(|member| member.name == name))
    }
}

#[service(crate = "crate")]
impl Enrolment {
    async fn create(
        &self,
        cmd: CreateJoinToken,
        tx: &mut Tx,
    ) -> Answer<JoinTokenStatus, EnrolmentError> {
        let CreateJoinToken { token, name, ttl_s, renews } = cmd;
        if let Some(known) = tx.load::<JoinTokenAggregate>(&token).await? {
            // The operator repeats the command if its answer was lost.
            let status = known.status();
            let is_equal = (&status.name, status.renews) == (&name, renews);
            return if is_equal { Ok(status.clone()) } else { Err(EnrolmentError::Exists.into()) };
        }
        if !renews && self.is_member(&name)? {
            return Err(EnrolmentError::Member(name).into());
        }
        let now_ms = tx.now().as_millis();
        let expires_at = Timestamp::from_millis(now_ms.saturating_add(ttl_s.saturating_mul(1000)));
        let made = tx.create(JoinTokenCreated { token, name, renews, expires_at })?;
        Ok(made.status().clone())
    }

    async fn redeem(&self, cmd: RedeemJoinToken, tx: &mut Tx) -> Answer<(), EnrolmentError> {
        let RedeemJoinToken { request } = cmd;
        self.check_signature(&request)?;
        let token = tx.load::<JoinTokenAggregate>(&request.token).await?;
        let mut token = token.ok_or(EnrolmentError::Unknown)?;
        if !token.admits(&request, tx.now())? {
            return Ok(());
        }
        if !token.status().renews && self.is_member(&request.name)? {
            return Err(EnrolmentError::Member(request.name).into());
        }
        token.emit(JoinTokenRedeemed { token: request.token, node_key: request.node_key });
        Ok(())
    }

    async fn look_up(&self, query: GetJoinToken) -> Answer<JoinTokenStatus, EnrolmentError> {
        self.tokens.with(|tokens| Ok(tokens.find(&query.token)?.status().clone()))
    }

    /// Any client may send this command, so invalid requests are rejected from the local view, without a write to the
    /// journal.
    async fn issue(&self, cmd: IssueCertificate) -> Answer<IssuedCertificate, EnrolmentError> {
        // The redemption is the only effect, and is counted by itself. So a failure before it stays a 503, after which
        // the client tries a node that has a quorum and the key of the CA.
        catga_vocabulary::count_plain_runs(-1);
        self.check_signature(&cmd)?;
        let node = self.node.get()?;
        node.ask(GetJoinToken { token: cmd.token }).await?;
        let host = node.host();
        let now = Timestamp::from_millis(host.wall_ms());
        self.tokens.with(|tokens| tokens.find(&cmd.token)?.admits(&cmd, now))?;
        let cannot = |why: String| {
            tracing::warn!(node = cmd.name, why, "cannot sign the requested certificate");
            EnrolmentError::NoAuthority(why)
        };
        // Loaded before the token is redeemed, so that a load error does not consume the token.
        let signer = self.authority.open(&*host.files()).map_err(cannot)?;
        node.send(RedeemJoinToken { request: cmd.clone() }).await?;
        let serial = u128::from(host.random()) << 64 | u128::from(host.random());
        let issued = signer.sign(&self.cluster, &cmd, now, serial).map_err(cannot)?;
        let token = cmd.token;
        let until = issued.expires_at;
        tracing::info!(node = cmd.name, %token, %until, "signed a certificate for a join token");
        Ok(issued)
    }
}

catga_host::debug_fields!(Enrolment { cluster, authority, .. });
