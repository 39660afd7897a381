use crate::Peer;
use crate::member_proofs::MemberProofs;

/// What a peer must prove in the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequiredProof {
    /// Nothing: TLS authenticates the peer, or the program trusts the network.
    None,
    /// The configured secret.
    Secret,
    /// The local secret.
    LocalSecret,
    /// The local secret, because only one of the two nodes has a configured one.
    LocalInsteadOfSecret { peer_has_secret: bool },
}

impl RequiredProof {
    /// Checks whether `peer` may connect with this proof.
    ///
    /// # Errors
    /// Why the peer is rejected.
    pub(crate) fn authorize(self, peer: &Peer, proofs: &MemberProofs) -> Result<(), String> {
        let name = &peer.name;
        match self {
            Self::None | Self::Secret | Self::LocalSecret => Ok(()),
            // Allows a secret to be rolled out one member at a time.
            Self::LocalInsteadOfSecret { .. } if proofs.is_member(peer) => Ok(()),
            Self::LocalInsteadOfSecret { peer_has_secret } => {
                Err(secret_missing(name.as_str(), peer_has_secret))
            }
        }
    }
}

/// Describes that only one of two nodes has a configured secret.
pub(crate) fn secret_missing(name: &str, peer_has_secret: bool) -> String {
    let (theirs, ours) = if peer_has_secret { ("a", "none") } else { ("no", "one") };
    // `crates/catga/src/backend/links/courier.rs` matches on the wording of this error.
    format!(
        "node {name} has {theirs} secret, and this node has {ours}: set CLUSTER_SECRET to the same value on \
         both"
    )
}
