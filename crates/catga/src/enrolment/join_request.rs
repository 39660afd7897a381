use std::time::Duration;

use rcgen::{KeyPair, PKCS_ED25519};
use rustls::pki_types::UnixTime;

use super::certificate::{NodeKey, check, digest, only_certificate};
use super::proof::SignedFields;
use super::{Base64, IssueCertificate, IssuedCertificate, JoinError, JoinToken};
use crate::backend::certificate_name;

/// A node's request for its certificate.
///
/// It can be sent over an untrusted network: it contains no secrets, and the answer is verified by the hash of
/// the CA in the token. The private key never leaves the machine.
pub struct JoinRequest {
    request: IssueCertificate,
    /// The name of the node in its certificate.
    uri: String,
    ca: Base64<32>,
    key: KeyPair,
}

/// The files for TLS between nodes, as PEM for [`Tls::from_files`](crate::backend::Tls::from_files).
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeCertificate {
    /// The certificate of the CA.
    pub ca_pem: String,
    /// The certificate of the node.
    pub certificate_pem: String,
    /// The private key of the node.
    pub key_pem: String,
}

impl JoinRequest {
    /// The path of the HTTP endpoint, which takes a `POST` with the [`body`](Self::body).
    pub const PATH: &str = "/cluster/certificates";

    pub(super) fn new(token: &JoinToken, cluster: &str, name: &str) -> Result<Self, JoinError> {
        let key = KeyPair::generate_for(&PKCS_ED25519).map_err(|_| JoinError::Random)?;
        Self::with(token, cluster, name, key)
    }

    pub(super) fn with_key(
        token: &JoinToken,
        cluster: &str,
        name: &str,
        key_pem: &str,
    ) -> Result<Self, JoinError> {
        // The error of the parser is dropped: it quotes the file.
        let key = KeyPair::from_pem(key_pem).map_err(|_| JoinError::Key)?;
        Self::with(token, cluster, name, key)
    }

    fn with(token: &JoinToken, cluster: &str, name: &str, key: KeyPair) -> Result<Self, JoinError> {
        if !key.is_compatible(&PKCS_ED25519) {
            return Err(JoinError::Key);
        }
        let node_key = Base64(key.public_key_raw().try_into().map_err(|_| JoinError::Key)?);
        let signature = SignedFields { cluster, name, node_key: &node_key }.sign(token.pair());
        let public = token.public_key();
        let name = name.to_owned();
        let uri = certificate_name(cluster, &name);
        let request = IssueCertificate { token: public, name, node_key, signature };
        Ok(Self { request, uri, ca: token.ca(), key })
    }

    /// Returns the JSON body of the request.
    pub fn body(&self) -> Vec<u8> {
        serde_json::to_vec(&self.request).expect("strings can be serialized")
    }

    /// Returns the command, for programs that do not send it over HTTP.
    pub fn command(&self) -> &IssueCertificate {
        &self.request
    }

    /// Returns the private key as PEM. Store it before sending the request: only with this key can the request
    /// be [repeated](JoinToken::request_again) if the answer is lost.
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Verifies the body of the answer: a certificate for this node's key and name, signed by the CA that the token is
    /// bound to. The node checks the validity period against its own clock at startup.
    ///
    /// # Errors
    /// When the certificate is not valid for this request.
    pub fn accept(&self, answer: &[u8]) -> Result<NodeCertificate, JoinError> {
        let answer = serde_json::from_slice(answer);
        self.accept_issued(&answer.map_err(|error| JoinError::Answer(error.to_string()))?)
    }

    /// Like [`accept`](Self::accept), for an answer that was not sent over HTTP.
    ///
    /// # Errors
    /// As for [`accept`](Self::accept).
    pub fn accept_issued(&self, answer: &IssuedCertificate) -> Result<NodeCertificate, JoinError> {
        let ca = only_certificate(answer.ca.as_bytes()).map_err(JoinError::Answer)?;
        if digest(&ca) != self.ca {
            return Err(JoinError::OtherCa);
        }
        let certificate = only_certificate(answer.certificate.as_bytes());
        let certificate = certificate.map_err(JoinError::Answer)?;
        let at = Duration::from_millis(answer.issued_at.as_millis());
        let at = UnixTime::since_unix_epoch(at);
        check(&ca, &certificate, &self.uri, &NodeKey(self.request.node_key), at)
            .map_err(JoinError::Certificate)?;
        Ok(NodeCertificate {
            ca_pem: answer.ca.clone(),
            certificate_pem: answer.certificate.clone(),
            key_pem: self.key_pem(),
        })
    }
}

catga_host::debug_fields!(JoinRequest { request, .. });

catga_host::debug_fields!(NodeCertificate { certificate_pem, .. });
