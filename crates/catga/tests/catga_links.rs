//! The links between nodes whose journal is in PostgreSQL, with a real server.

/// The links are private, so this program compiles their sources again, with the modules that they import.
#[allow(dead_code, reason = "the library uses the rest")]
#[path = "../src/backend"]
mod backend {
    pub(crate) mod links;
    mod peer_tls;

    mod cluster {
        pub(crate) mod member_address;
        pub(crate) mod peer_listener;

        /// A stand-in, since the real module needs all of `Cluster`.
        pub(crate) mod listening {
            use std::io;
            use std::net::SocketAddr;

            pub(crate) fn bind_error(address: SocketAddr, error: &io::Error) -> String {
                format!("cannot listen on {address}: {error}")
            }
        }
    }
}

use std::future::ready;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Environment, Host, TokioHost};
use catga_postgres::Postgres;
use catga_raft::{LinkState, PeerTransport, Peers, Secret};
use catga_servers::{Port, Postgres as Server};
use catga_tape::conformance::courier_suite;
use catga_tape::{Address, CallError, Courier, CourierHandler, InstanceId, StoreError};
use catga_vocabulary::NodeName;

use self::backend::links::courier::transport_options;
use self::backend::links::{LinkOptions, LinkTransport};

const APP: &str = "orders";
const LONG: Duration = Duration::from_secs(30);
const HELLO: Bytes = Bytes::from_static(b"hello");

/// Starts a server that takes passwords as they are, since SCRAM is slow in a debug build.
fn server() -> Server {
    let mut server = Server::start(&[]).expect("a server");
    server.write("data/pg_hba.conf", "host all all 127.0.0.1/32 password\n").expect("written");
    server.stop().and_then(|()| server.resume()).expect("restarted");
    server
}

fn host() -> Arc<dyn Host> {
    Arc::new(TokioHost::current())
}

fn new_process(name: &str) -> Address {
    Address { name: NodeName::new(name), life: InstanceId(host().random()) }
}

fn at(port: u16) -> LinkOptions {
    LinkOptions { listen: Some((Ipv4Addr::LOCALHOST, port).into()), ..LinkOptions::default() }
}

struct Echo;

impl CourierHandler for Echo {
    fn handle(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(ready(request))
    }
}

async fn open(server: &Server, options: &LinkOptions) -> Result<LinkTransport, StoreError> {
    LinkTransport::open(host(), &Postgres::new(server.url()), APP, new_process("node"), options)
        .await
}

async fn start(server: &Server, options: &LinkOptions) -> LinkTransport {
    let links = open(server, options).await.expect("opened");
    links.courier.serve(Arc::new(Echo)).await.expect("registered");
    links
}

async fn call(from: &LinkTransport, to: &Address) -> Result<Bytes, CallError> {
    from.courier.call(to, HELLO, LONG).await
}

#[tokio::test]
async fn links_keep_the_contract_of_a_courier() {
    let (server, listeners) = (server(), Arc::new(Mutex::new(Vec::new())));
    let postgres = Postgres::new(server.url());
    courier_suite(&*host(), |app, me| {
        let (postgres, listeners) = (postgres.clone(), listeners.clone());
        async move {
            let links =
                LinkTransport::open(host(), &postgres, &app, me, &at(0)).await.expect("opened");
            listeners.lock().expect("no panic").push(links.listener);
            links.courier as Arc<dyn Courier>
        }
    })
    .await;
}

#[tokio::test]
async fn a_process_is_gone_if_its_address_refuses_connections_or_has_another_process() {
    let (mut server, port) = (server(), Port::reserve().expect("a port"));
    let caller = start(&server, &at(0)).await;
    // A process that was killed stays registered.
    let (killed, endpoint) = (new_process("node"), format!("127.0.0.1:{}", port.number()));
    let registry = Postgres::new(server.url()).registry(APP).expect("valid");
    registry.register(&killed, &endpoint, LONG * 10).await.expect("registered");
    assert_eq!(call(&caller, &killed).await, Err(CallError::Gone));

    let later = start(&server, &at(port.number())).await;
    let address = later.courier.address().clone();
    assert_eq!(call(&caller, &address).await, Ok(HELLO));
    assert_eq!(call(&caller, &killed).await, Err(CallError::Gone));
    assert_eq!(call(&later, &killed).await, Err(CallError::Gone), "it had this one's address");
    assert_eq!(call(&later, &address).await, Ok(HELLO), "a process reaches itself");

    registry.remove(&address).await.expect("as if it had expired");
    assert!(caller.courier.discover(LONG).await.contains(&address), "it is still connected");
    server.crash().expect("crashed");
    assert!(caller.courier.discover(LONG).await.contains(&address), "it is still known");
    assert_eq!(call(&caller, &address).await, Ok(HELLO), "links need no database");
    let unknown = call(&caller, &new_process("new")).await;
    assert!(matches!(unknown, Err(CallError::NotSent(_))), "it may be running: {unknown:?}");
}

#[tokio::test]
async fn a_client_on_the_same_machine_is_no_peer_without_the_secret() {
    let server = server();
    let node = start(&server, &at(0)).await;
    let (endpoint, own) = (node.listener.local_addr().to_string().into(), "stranger:1".into());
    for secret in [None, Secret::new("another secret of enough bytes").ok()] {
        let any = Secret::new("0123456789abcdef").expect("long enough");
        let mut options = transport_options(APP, &new_process("stranger"), &own, any);
        options.secret = secret;
        let stranger = PeerTransport::new(host(), options);
        let mut link = stranger.link(&endpoint);
        stranger.connect_to(std::slice::from_ref(&endpoint));
        let state =
            link.wait_for(|state| matches!(state, LinkState::Up(_) | LinkState::Rejected(_)));
        let state = state.await.expect("the transport runs").clone();
        assert!(matches!(&state, LinkState::Rejected(why) if why.contains("secret")), "{state:?}");
    }
}

#[tokio::test]
async fn the_registered_address_is_that_of_the_options() {
    let server = server();
    let registry = Postgres::new(server.url()).registry(APP).expect("valid");
    let options = |variables: &[(&str, &str)]| {
        LinkOptions::default()
            .apply(&catga_config::SETTINGS.read(&Environment::from_iter(variables.iter().copied())))
    };
    let default = options(&[]).expect("valid").listen;
    assert_eq!(default, Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 5001))));
    assert!(options(&[("CLUSTER_TLS_CA", "ca.pem")]).is_err());
    for (variable, expected) in [
        (("BIND", "localhost"), "127.0.0.1:PORT"),
        (("BIND", "0.0.0.0"), "127.0.0.1:PORT"),
        (("CLUSTER_ADDRESS", " http://Localhost:80/\r\n"), "localhost:80"),
    ] {
        let links = start(&server, &options(&[("PORT", "0"), variable]).expect("valid")).await;
        let expected = expected.replace("PORT", &links.listener.local_addr().port().to_string());
        let listed = registry.list().await.expect("listed");
        assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.endpoint)), [&expected]);
        links.courier.close().await;
    }

    let running = start(&server, &at(0)).await;
    let advertising = |address: &str| LinkOptions { advertise: Some(address.into()), ..at(0) };
    for (options, expected) in [
        (at(running.listener.local_addr().port()), "cannot listen on 127.0.0.1:"),
        (advertising("node1"), "(CLUSTER_ADDRESS) cannot be `node1`"),
        (advertising("0.0.0.0:5001"), "wildcard"),
    ] {
        let opened = open(&server, &options).await;
        assert!(
            matches!(&opened, Err(StoreError::Unusable(why)) if why.contains(expected)),
            "{opened:?}"
        );
    }
}

#[tokio::test]
async fn another_secret_is_explained_with_its_table() {
    let (one, other, port) = (server(), server(), Port::reserve().expect("a port"));
    let (caller, peer) = (start(&one, &at(0)).await, start(&other, &at(port.number())).await);
    let (address, endpoint) = (peer.courier.address(), format!("127.0.0.1:{}", port.number()));
    let registry = Postgres::new(one.url()).registry(APP).expect("valid");
    registry.register(address, &endpoint, LONG).await.expect("registered");
    let error = call(&caller, address).await.expect_err("the secrets differ").to_string();
    assert!(error.contains("link_secret") && !error.contains("CLUSTER_SECRET"), "{error}");
}
