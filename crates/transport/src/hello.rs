use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::NodeName;
use prost::Message;

use crate::context::TransportContext;
use crate::encryption::LinkKey;
use crate::rejection_marks::{SECRET_ADVICE, namesake};
use crate::required_proof::{RequiredProof, secret_missing};
use crate::{Address, Peer, Protocol, StoreId, TransportOptions};

/// Limits the payload of each frame of a handshake.
pub(crate) const HELLO_MAX: usize = 4 << 10;

const NONCE_BYTES: usize = 32;

/// States the identity of a node and what it can prove.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Hello {
    #[prost(uint32, tag = "1")]
    pub(crate) major: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) minor: u32,
    #[prost(string, tag = "3")]
    pub(crate) cluster: String,
    #[prost(string, tag = "4")]
    pub(crate) name: String,
    #[prost(fixed64, tag = "5")]
    pub(crate) id: u64,
    /// Empty if it is sent [with the proof](crate::handshake).
    #[prost(bytes = "bytes", tag = "6")]
    pub(crate) store: Bytes,
    #[prost(string, tag = "7")]
    pub(crate) address: String,
    /// Unique, so that no proof is valid twice.
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) nonce: Bytes,
    /// True if the sender has a configured secret.
    #[prost(bool, tag = "9")]
    pub(crate) secret: bool,
    /// True if the sender can prove the local secret.
    #[prost(bool, tag = "10")]
    pub(crate) local_secret: bool,
    /// The silence after which the sender closes a connection.
    #[prost(uint32, tag = "11")]
    pub(crate) keepalive_timeout_ms: u32,
}

/// The result of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerIdentity {
    pub(crate) peer: Peer,
    /// The address that the peer advertises.
    pub(crate) address: Address,
    pub(crate) protocol: Protocol,
    /// The keepalive timeout of the peer.
    pub(crate) keepalive_timeout: Duration,
    /// Some if both ends must now start to encrypt.
    pub(crate) link_key: Option<LinkKey>,
}

impl Hello {
    /// Creates this node's hello, with a new nonce.
    pub(crate) fn new(context: &TransportContext) -> Self {
        let TransportOptions { cluster, me, address, protocol, secret, local_secret, .. } =
            &context.options;
        let mut nonce = Vec::with_capacity(NONCE_BYTES);
        while nonce.len() < NONCE_BYTES {
            nonce.extend(context.host.random().to_le_bytes());
        }
        let timeout_ms = context.options.keepalive_timeout.as_millis();
        Self {
            major: protocol.major,
            minor: protocol.minor,
            cluster: cluster.clone(),
            name: me.name.as_str().to_owned(),
            id: me.id,
            store: Bytes::copy_from_slice(&me.store.0.to_le_bytes()),
            address: address.to_string(),
            nonce: nonce.into(),
            secret: secret.is_some(),
            local_secret: local_secret.is_some(),
            keepalive_timeout_ms: u32::try_from(timeout_ms).unwrap_or(u32::MAX),
        }
    }

    pub(crate) fn read(bytes: &[u8]) -> Result<Self, String> {
        Self::decode(bytes).map_err(|error| format!("cannot decode the hello: {error}"))
    }

    /// Selects the protocol version, and what the sender must prove, for a node with `options`.
    ///
    /// # Errors
    /// Why the nodes cannot communicate. Both of them log it.
    pub(crate) fn negotiate(
        &self,
        options: &TransportOptions,
    ) -> Result<(Protocol, RequiredProof), String> {
        let TransportOptions { cluster, protocol, .. } = options;
        // First, because other fields may have another meaning in another major version.
        let theirs = Protocol { major: self.major, minor: self.minor };
        let Some(common) = protocol.common(theirs) else {
            let ours = protocol.major;
            let theirs = self.major;
            return Err(format!("protocol {theirs} is not supported: this node uses {ours}"));
        };
        if common.minor < Protocol::OLDEST.minor {
            return Err(format!(
                "protocol {common} is too old for a rolling upgrade: stop all nodes, and start them with the \
                 newer build"
            ));
        }
        let texts = [&self.cluster, &self.name, &self.address];
        if texts.iter().any(|text| text.chars().any(char::is_control)) {
            return Err("the hello contains control characters".to_owned());
        }
        if self.cluster != *cluster {
            return Err(format!("not of this cluster: `{}` is not `{cluster}`", self.cluster));
        }
        if self.nonce.len() != NONCE_BYTES {
            return Err(format!("the nonce has {} bytes", self.nonce.len()));
        }
        Ok((common, self.required_proof(options)?))
    }

    fn required_proof(&self, options: &TransportOptions) -> Result<RequiredProof, String> {
        let name = &self.name;
        let has_secret = options.secret.is_some();
        let peer_has_secret = self.secret;
        match (has_secret, peer_has_secret) {
            (true, true) => Ok(RequiredProof::Secret),
            (false, false) if options.local_secret.is_none() => Ok(RequiredProof::None),
            _ if self.local_secret && options.local_secret.is_some() => {
                if has_secret == peer_has_secret {
                    Ok(RequiredProof::LocalSecret)
                } else {
                    Ok(RequiredProof::LocalInsteadOfSecret { peer_has_secret })
                }
            }
            (false, false) => {
                Err(format!("node {name} proves no secret, but one is required: {SECRET_ADVICE}"))
            }
            _ => Err(secret_missing(name, peer_has_secret)),
        }
    }

    /// The result of a handshake that has accepted the sender as `peer`.
    pub(crate) fn accepted(
        &self,
        peer: Peer,
        protocol: Protocol,
        link_key: Option<LinkKey>,
    ) -> PeerIdentity {
        let keepalive_timeout = Duration::from_millis(self.keepalive_timeout_ms.into());
        PeerIdentity {
            peer,
            address: self.address.as_str().into(),
            protocol,
            keepalive_timeout,
            link_key,
        }
    }

    /// The identity of the sender, if it can be a peer of a node with `options`.
    ///
    /// # Errors
    /// Why the sender is rejected. Both nodes log it.
    pub(crate) fn peer(&self, options: &TransportOptions) -> Result<Peer, String> {
        let me = &options.me;
        let store = <[u8; 16]>::try_from(&*self.store);
        let Ok(store) = store.map(|bytes| StoreId(u128::from_le_bytes(bytes))) else {
            return Err("the hello contains no store id".to_owned());
        };
        let name = NodeName::new(self.name.as_str());
        if self.id == me.id && store == me.store && name == me.name {
            return Err(format!("this is node {name} itself"));
        }
        if self.id == me.id || name == me.name {
            let id = namesake(self.id);
            let my_id = namesake(me.id);
            let my_name = &me.name;
            return Err(format!("node {name} {id} has the name or id of node {my_name} {my_id}"));
        }
        Ok(Peer { name, id: self.id, store })
    }
}
