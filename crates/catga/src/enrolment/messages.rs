use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Base64, EnrolmentError};
use crate::{Command, FieldFaults, Query, Timestamp};

/// The maximum time to live of a token: a week.
const TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The maximum length of a node name.
const NAME_BYTES_MAX: usize = 255;

/// Registers a join token, with which one node can get a certificate.
#[derive(Command, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[command(
    name = "catga.join-token.create",
    reply = JoinTokenStatus,
    error = EnrolmentError,
    check = check_creation,
    crate = "crate"
)]
#[serde(rename_all = "camelCase")]
pub struct CreateJoinToken {
    /// The public key of the token. The secret part is never sent to the cluster.
    #[schema(value_type = String)]
    pub token: Base64<32>,
    /// The name of the node that may use it.
    #[schema(example = "node4")]
    pub name: String,
    /// The time to live in seconds: a week at most.
    #[schema(minimum = 1, example = 3600)]
    pub ttl_s: u64,
    /// It renews the certificate of an existing member.
    #[serde(default)]
    pub renews: bool,
}

/// The state of a join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct JoinTokenStatus {
    /// The public key of the token.
    #[schema(value_type = String)]
    pub token: Base64<32>,
    /// The name of the node that may use it.
    pub name: String,
    /// It renews the certificate of an existing member.
    pub renews: bool,
    /// When it expires.
    #[schema(value_type = String, format = DateTime)]
    pub expires_at: Timestamp,
    /// The public key of the node that used it, if it was used.
    #[schema(value_type = Option<String>)]
    pub used_for: Option<Base64<32>>,
}

/// Returns the state of a join token.
#[derive(Query, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[query(
    name = "catga.join-token.get",
    reply = JoinTokenStatus,
    error = EnrolmentError,
    crate = "crate"
)]
#[serde(rename_all = "camelCase")]
pub struct GetJoinToken {
    /// The public key of the token.
    pub token: Base64<32>,
}

/// Requests a certificate with a join token. The node that handles it records the use of the token, and then
/// signs.
#[derive(Command, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[command(
    name = "catga.certificate.issue",
    reply = IssuedCertificate,
    error = EnrolmentError,
    check = check_request,
    crate = "crate"
)]
#[serde(rename_all = "camelCase")]
pub struct IssueCertificate {
    /// The public key of the token.
    #[schema(value_type = String)]
    pub token: Base64<32>,
    /// The name of the new node.
    #[schema(example = "node4")]
    pub name: String,
    /// The Ed25519 public key of the new node.
    #[schema(value_type = String)]
    pub node_key: Base64<32>,
    /// The signature of the token over the cluster id, the name and the key of the node.
    #[schema(value_type = String)]
    pub signature: Base64<64>,
}

/// Records the use of a token. Until the token expires, the same request succeeds again, and any other fails.
#[derive(Command, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[command(name = "catga.join-token.redeem", error = EnrolmentError, crate = "crate")]
pub struct RedeemJoinToken {
    /// The request for a certificate.
    pub request: IssueCertificate,
}

/// The certificates for TLS between nodes. The private key stays with the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct IssuedCertificate {
    /// The certificate of the CA, as PEM.
    pub ca: String,
    /// The certificate of the node, as PEM.
    pub certificate: String,
    /// When it was signed.
    #[schema(value_type = String, format = DateTime)]
    pub issued_at: Timestamp,
    /// When it expires.
    #[schema(value_type = String, format = DateTime)]
    pub expires_at: Timestamp,
}

fn check_creation(command: &CreateJoinToken, faults: &mut FieldFaults) {
    check_name(&command.name, faults);
    let is_bounded = (1..=TTL_MAX.as_secs()).contains(&command.ttl_s);
    faults.require(is_bounded, "ttlS", "must be from 1 to 604800 seconds (a week)");
}

fn check_request(request: &IssueCertificate, faults: &mut FieldFaults) {
    check_name(&request.name, faults);
}

fn check_name(name: &str, faults: &mut FieldFaults) {
    let is_bounded = (1..=NAME_BYTES_MAX).contains(&name.len());
    faults.require(is_bounded, "name", "must be the name of a node, of 1 to 255 bytes");
}
