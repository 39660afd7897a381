//! Test CAs, their certificates, and nodes that use them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Deadlines, Files, Host, Open};
use catga_servers::Ca;
pub(super) use catga_servers::Issued;
use catga_virtual_host::VirtualHost;
use catga_vocabulary::NodeName;

use super::super::{Credentials, Tls, TlsError, certificate_name};
use crate::TransportOptions;
use crate::context::TransportContext;
use crate::tests::{TestHost, TestNetwork, options};

pub(super) const CLUSTER: &str = "shop";

pub(super) struct Authority(Ca);

impl Authority {
    pub(super) fn new() -> Self {
        Self::with_name("a CA")
    }

    /// A CA with this name, which need not be unique.
    pub(super) fn with_name(name: &str) -> Self {
        Self(Ca::new(name))
    }

    pub(super) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues the certificate of node `name`.
    pub(super) fn issue(&self, name: &str) -> Issued {
        self.issue_as(&[&certificate_name(CLUSTER, name)], None)
    }

    /// Issues a certificate with these URIs. `not_after` is the time since the Unix epoch.
    pub(super) fn issue_as(&self, uris: &[&str], not_after: Option<Duration>) -> Issued {
        self.0.issue_until("node", uris, not_after)
    }
}

/// The TLS configuration of all test nodes.
pub(super) fn tls() -> Tls {
    Tls::from_files("/tls/ca.pem", "/tls/node.pem", "/tls/node.key")
        .reload_interval(Duration::from_secs(1))
        .link_age_max(Duration::from_secs(20))
}

/// Replaces the content of a file.
pub(super) async fn write_file(files: &dyn Files, path: &str, content: &str) {
    files.create_dir(Path::new("/tls")).await.expect("a directory");
    let path = Path::new(path);
    // The file may not exist.
    let _ = files.remove(path);
    let file = files.open(path, Open::Create).expect("a file");
    file.write_at(content.as_bytes(), 0).expect("buffer space");
}

/// Writes the three TLS files.
pub(super) async fn write_files(files: &dyn Files, cas: &[&Authority], issued: &Issued) {
    let cas: String = cas.iter().map(|ca| ca.pem()).collect();
    write_file(files, "/tls/ca.pem", &cas).await;
    write_file(files, "/tls/node.pem", &issued.certificate).await;
    write_file(files, "/tls/node.key", &issued.key).await;
}

/// Writes the TLS files and loads them for the node `name` of `cluster`.
pub(super) async fn credentials(
    host: &Arc<VirtualHost>,
    cas: &[&Authority],
    issued: &Issued,
    (cluster, name): (&str, &str),
) -> Result<Arc<Credentials>, TlsError> {
    write_files(&*host.files(), cas, issued).await;
    Credentials::load(Arc::clone(host) as Arc<dyn Host>, tls(), cluster, &NodeName::new(name))
}

/// The context of node `id` with a certificate of `ca`.
pub(super) async fn context(id: u64, cas: &[&Authority], ca: &Authority) -> TransportContext {
    let name = format!("n{id}");
    context_as(id, cas, &ca.issue(&name), (CLUSTER, &name)).await
}

/// The context of node `id` with a certificate that may name another node.
pub(super) async fn context_as(
    id: u64,
    cas: &[&Authority],
    issued: &Issued,
    owner: (&str, &str),
) -> TransportContext {
    let host = VirtualHost::new(id);
    let credentials = credentials(&host, cas, issued, owner).await.expect("consistent files");
    context_on(host, options(id).with_tls(credentials))
}

/// The context of a node with `options` on its own host.
pub(super) fn context_on(inner: Arc<VirtualHost>, options: TransportOptions) -> TransportContext {
    let host: Arc<dyn Host> = Arc::new(TestHost { inner, network: TestNetwork::default() });
    let deadlines = Deadlines::new(Arc::clone(&host));
    TransportContext::new(Arc::clone(&host), host, options, deadlines)
}
