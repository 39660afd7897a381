use serde::{Deserialize, Serialize};

use crate::{DomainError, Timestamp};

/// Why a certificate was not issued, or a join token was not created.
#[derive(DomainError, Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[domain_error(crate = "crate")]
#[non_exhaustive]
pub enum EnrolmentError {
    /// The token does not exist, or expired long ago.
    #[error("this cluster has no such join token, or it expired long ago")]
    #[rejection(code = "catga.join-token.unknown", kind = NotFound)]
    Unknown,
    /// The request was not signed by the token, or was signed for another cluster.
    #[error("the request has no valid signature of the join token for this cluster")]
    #[rejection(code = "catga.join-token.not-signed", kind = Forbidden)]
    NotSigned,
    /// The token has expired.
    #[error("the join token expired at {0}")]
    #[rejection(code = "catga.join-token.expired", kind = Forbidden)]
    Expired(Timestamp),
    /// The token was used with another key.
    #[error("the join token was used already, with another node key")]
    #[rejection(code = "catga.join-token.used", kind = Forbidden)]
    Used,
    /// The token is for another node.
    #[error("the join token is for the node `{0}`")]
    #[rejection(code = "catga.join-token.other-name", kind = Forbidden)]
    OtherName(String),
    /// A member has this name, and the token does not renew certificates.
    #[error("`{0}` is a member already: create a token with `renews` to renew its certificate")]
    #[rejection(code = "catga.join-token.member")]
    Member(String),
    /// A token with the same key and different properties exists.
    #[error("a join token with this key exists already, with other properties")]
    #[rejection(code = "catga.join-token.exists")]
    Exists,
    /// This node cannot sign certificates.
    #[error("this node cannot sign certificates: {0}")]
    #[rejection(code = "catga.certificate.no-authority", kind = Unavailable, transient)]
    NoAuthority(String),
}

/// Why a join token or the answer to a join request is invalid. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The text is not a join token.
    #[error("this is not a join token: it must be `catga1.` and two parts of 43 characters")]
    NoToken,
    /// The PEM must have exactly one CA certificate.
    #[error("invalid CA certificate: {0}")]
    Ca(String),
    /// The operating system returned no random numbers.
    #[error("the operating system returned no random numbers")]
    Random,
    /// The private key of the node is invalid.
    #[error("invalid node key: it must be an Ed25519 key in PEM")]
    Key,
    /// The answer contains no certificate.
    #[error("the answer has no valid certificate: {0}")]
    Answer(String),
    /// The answer came from another cluster.
    #[error("the CA in the answer is not the one that the token is bound to")]
    OtherCa,
    /// The certificate is not valid for this node.
    #[error("the answer has a wrong certificate: {0}")]
    Certificate(String),
}
