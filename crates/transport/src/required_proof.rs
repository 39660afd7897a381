use crate::Peer;
use crate::member_proofs::MemberProofs;
use crate::rejection_marks::SECRET_ADVICE;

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
    format!("node {name} has {theirs} secret, and this node has {ours}: {SECRET_ADVICE}")
}
