//! TLS between nodes whose journal is in PostgreSQL.

use std::net::Ipv4Addr;
use std::time::Duration;

use catga::backend::{Backend, Tls, certificate_name};
use catga::prelude::*;
use catga::{Environment, Nats, Postgres, Servers};
use catga_servers::Ca;
use catga_tests::shop::{Runs, add, worker};
use tempfile::TempDir;

use crate::backends::real_servers::{from_variables, run_program};
use crate::backends::starts::{check_namesake, refusal};

const APP: &str = "orders";
const VARIABLES: [&str; 3] = ["CLUSTER_TLS_CA", "CLUSTER_TLS_CERT", "CLUSTER_TLS_KEY"];

/// A CA, and a directory for the files that it signs.
struct Certificates(Ca, TempDir);

impl Certificates {
    fn new() -> Self {
        Self(Ca::new("a CA"), tempfile::tempdir().expect("a directory"))
    }

    /// Writes new files for `node`, and returns their paths in the order of [`VARIABLES`].
    fn issue(&self, node: &str) -> [String; 3] {
        let issued = self.0.issue(node, &[&certificate_name(APP, node)]);
        let files = [("ca", self.0.pem()), ("pem", issued.certificate), ("key", issued.key)];
        files.map(|(extension, pem)| {
            let path = self.1.path().join(format!("{node}.{extension}"));
            std::fs::write(&path, pem).expect("written");
            path.display().to_string()
        })
    }

    fn tls(&self, node: &str) -> Tls {
        let [ca, certificate, key] = self.issue(node);
        Tls::from_files(ca, certificate, key).reload_interval(Duration::from_secs(3600))
    }
}

fn on_any_port(servers: Servers) -> Servers {
    servers.app(APP).listen((Ipv4Addr::LOCALHOST, 0).into())
}

/// The servers of a node with the TLS variables `files`, of which an empty one is not set.
fn with_variables(url: &str, files: &[String; 3]) -> Servers {
    let files = VARIABLES.into_iter().zip(files.iter().map(String::as_str));
    let variables = Environment::from_iter(files.chain([("Postgres__Connection", url)]));
    on_any_port(Servers::of_kind("postgres", &variables).expect("valid variables"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_on_postgres_use_tls_by_their_option_or_by_its_variables() {
    let (postgres, certificates) = (catga_servers::Postgres::start(&[]), Certificates::new());
    let postgres = postgres.expect("a server");
    let by_option = |tls| on_any_port(Postgres::new(postgres.url()).into()).tls(tls);
    run_program(|node| match node {
        0 => by_option(certificates.tls("api")),
        _ => with_variables(&postgres.url(), &certificates.issue("worker")),
    })
    .await;

    // The certificate has no room for what distinguishes two processes of a node.
    let tls = certificates.tls("twin");
    check_namesake(|_| by_option(tls.clone())).await;

    let builder = worker("renewed", &Runs::default());
    let node = builder.servers(by_option(certificates.tls("renewed"))).start().await;
    let node = node.expect("it starts");
    let [_, _, key] = certificates.issue("renewed");
    assert_eq!(node.cluster().reload_certificate().await, Ok(true));
    std::fs::write(key, "no key").expect("written");
    node.cluster().reload_certificate().await.expect_err("the key is invalid");
    assert!(node.cluster().status().certificate.expect("it has TLS").refused.is_some());
    assert_eq!(node.send(add("b")).deadline(Duration::from_secs(60)).await, Ok(0));
    node.shutdown().await;
}

#[tokio::test]
async fn wrong_tls_files_end_the_start_before_postgres_is_contacted() {
    let (port, certificates) = (catga_servers::Port::reserve(), Certificates::new());
    let port = port.expect("a port");
    let url = format!("postgres://app@127.0.0.1:{}/orders", port.number());
    let error = refusal("api", with_variables(&url, &certificates.issue("other"))).await;
    assert!(error.contains("instead of catga://orders/node/api"), "{error}");
    for (index, variable) in VARIABLES.into_iter().enumerate() {
        let mut files = certificates.issue("api");
        files[index].clear();
        let error = refusal("api", with_variables(&url, &files)).await;
        assert!(error.contains(&format!("{variable}: it is blank")), "{error}");
    }
}

#[test]
fn a_node_on_nats_refuses_the_tls_of_links() {
    let of_variable = |name| from_variables(&[(name, "file.pem")]).expect("valid variables");
    let of_option = Servers::from(Nats::new("localhost")).tls(Tls::from_files("ca", "own", "key"));
    let of_variables = VARIABLES.map(|name| (name, Servers::from(of_variable(name))));
    for (name, servers) in of_variables.into_iter().chain([("Servers::tls", of_option)]) {
        let mut faults = Vec::new();
        servers.check(&mut faults);
        let faults = faults.iter().map(ToString::to_string).collect::<String>();
        assert!(faults.contains(name) && faults.contains("Nats__TlsCa"), "{faults}");
    }
}
