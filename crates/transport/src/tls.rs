//! Mutual TLS between the HTTP upgrade and the handshake.
//!
//! [`Tls`] configures the files. [`Credentials`] holds the newest valid [keys] and reloads the files. The
//! [node name in a certificate](certificate_names) must equal the one in the peer's
//! [hello](crate::hello). No other name in it is used.
//!
//! One port serves both clients and peers, and clients need no certificate of the cluster's CA. Sessions are not
//! resumed, so each connection verifies the certificates.

mod certificate_names;
mod clock;
mod credentials;
mod errors;
mod files;
mod keys;
mod options;
mod pem;
mod stream;
mod verifier;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub use self::certificate_names::certificate_name;
pub use self::credentials::{Certificate, Credentials};
pub use self::files::TlsError;
pub use self::options::Tls;
pub use self::pem::read_pem;
pub use catga_host::pem::certificates_in;

pub(crate) use self::certificate_names::CertificateNames;
pub(crate) use self::credentials::KeyChanges;
pub(crate) use self::errors::describe_error;
