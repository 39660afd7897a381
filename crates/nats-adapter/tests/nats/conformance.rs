//! The suites of the ports.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_host::TokioHost;
use catga_nats_adapter::NatsOptions;
use catga_servers::{Certificates, Nats, NatsCluster};
use catga_tape::conformance::{Subject, courier_suite, store_suite, tape_suite};

use crate::login::tls_settings;

/// Runs all suites. The clients take turns among `servers`.
async fn run_suites(servers: Vec<NatsOptions>, backlog_bytes: usize) {
    let (host, turn) = (Arc::new(TokioHost::current()), Arc::new(AtomicUsize::new(0)));
    let connect = move || {
        let options = servers[turn.fetch_add(1, Ordering::Relaxed) % servers.len()].clone();
        async move { options.connect().await.expect("the server runs") }
    };
    let couriers = courier_suite(&*host, |application, address| {
        let connection = connect();
        async move { connection.await.courier(&application, address).expect("valid names") }
    });
    let connect = connect.clone();
    let subject = Subject::new(host.clone(), move |application| {
        let connection = connect();
        async move { connection.await.store(&application).expect("a valid name") }
    });
    let subject = subject.with_backlog_bytes(backlog_bytes);
    store_suite(&subject).await;
    tape_suite(&subject).await;
    couriers.await;
}

#[tokio::test]
async fn a_server_with_a_password_and_tls_conforms() {
    let certificates = Certificates::generate();
    let users = "authorization { user: app, password: secret }";
    let server =
        Nats::start(&format!("{users}\n{}", tls_settings(&certificates, false))).expect("NATS");
    let options =
        NatsOptions::new(server.url()).user("app", "secret").tls_ca(certificates.path("ca.pem"));
    // More than the window of flow control, and than what the server keeps for a connection.
    run_suites(vec![options], 80 << 20).await;
}

#[tokio::test]
async fn a_cluster_conforms() {
    let cluster = NatsCluster::start("").expect("NATS");
    run_suites(cluster.servers.iter().map(|server| server.url().into()).collect(), 8 << 20).await;
}
