//! Lets new nodes join a cluster with TLS by one-time join tokens.
//!
//! A token is valid for one node name, one key and a limited time, by default an hour. With it, a new node
//! gets its [certificate](crate::backend::Tls) over the application's HTTP port. The node generates its private key
//! itself.
//!
//! 1. An operator creates a [`JoinToken`] and registers its public key with the cluster
//!    ([`CreateJoinToken`], at `/cluster/join-tokens`).
//! 2. The new node sends a signed request to any node that can sign certificates
//!    ([`JoinRequest`], [`IssueCertificate`], at `/cluster/certificates`).
//! 3. That node records the use of the token in the journal ([`RedeemJoinToken`]) and then signs the
//!    certificate. Until the token expires, the same key can repeat the request, in case the answer was
//!    lost. Any other key is rejected.
//!
//! [`Enrolment`] is an ordinary service and a token an ordinary aggregate, so tokens survive the failure of
//! nodes, and the log decides between two nodes with the same token. The secret part of a token is in no
//! journal, no backup and no log.
//!
//! The key of the CA is needed only while nodes join. While nodes trust two CAs, create a token with only the signing
//! one, and add the other to the new node's `ca.pem` by hand.
//!
//! Certificates are not renewed automatically, since that would keep the key of the CA on nodes for years.
//!
//! ```no_run
//! use catga::enrolment::Enrolment;
//! use catga::prelude::*;
//! use catga::backend::Tls;
//! use catga::{Cluster, Routes};
//!
//! # #[tokio::main]
//! # async fn main() -> catga::Result<()> {
//! let node = Catga::builder()
//!     // Reads CLUSTER_TLS_CA and, on nodes that sign certificates, CLUSTER_TLS_CA_KEY.
//!     .service(|n| Enrolment::new(n, "orders").with_env())
//!     .cluster(Cluster::from_env()?)
//!     .start()
//!     .await?;
//! catga::serve(node, Enrolment::routes(Routes::new("Orders"))).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The new node can use any HTTP client:
//!
//! ```
//! # use catga::enrolment::{JoinError, JoinRequest, JoinToken};
//! # fn enroll(text: &str, send: impl Fn(&str, Vec<u8>) -> Vec<u8>) -> Result<(), JoinError> {
//! let token = JoinToken::parse(text)?;
//! let request = token.request("orders", "node4")?;
//! // Store the key before sending the request: a used token is valid only with this key.
//! let key = request.key_pem();
//! let answer = send(JoinRequest::PATH, request.body());
//! let files = request.accept(&answer)?;
//! # let _ = (key, files.ca_pem, files.certificate_pem, files.key_pem);
//! # Ok(())
//! # }
//! ```

mod aggregate;
mod authority;
mod base64;
mod ca_name;
mod certificate;
mod error;
mod join_request;
mod join_token;
mod join_tokens;
mod messages;
mod proof;
mod service;

#[cfg(test)]
mod tests;

pub use self::aggregate::{JoinTokenAggregate, JoinTokenCreated, JoinTokenRedeemed};
pub use self::base64::{Base64, ParseBase64Error};
pub use self::error::{EnrolmentError, JoinError};
pub use self::join_request::{JoinRequest, NodeCertificate};
pub use self::join_token::JoinToken;
pub use self::join_tokens::JoinTokens;
pub use self::messages::{
    CreateJoinToken, GetJoinToken, IssueCertificate, IssuedCertificate, JoinTokenStatus,
    RedeemJoinToken,
};
pub use self::service::Enrolment;
