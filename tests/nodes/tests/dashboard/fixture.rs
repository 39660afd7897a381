//! Whole nodes in virtual time, each with its operator routes and an admin token of its own.

use std::convert::identity;
use std::ops::Index;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use catga::http::{AdminToken, Role, Routes, Server};
use catga::prelude::*;
use catga::{Builder, Cluster};
use catga_testkit::VirtualHost;
use catga_tests::{TestCluster, endpoint, leader, ms};
use serde_json::Value;
use tower::ServiceExt;

/// One node or three, with Raft logs on simulated disks.
pub(crate) struct Site {
    pub(crate) cluster: TestCluster,
    pub(crate) nodes: Vec<Node>,
    /// A client of each node, with its admin token.
    admins: Vec<Client>,
    /// Changes the configuration of a member at each start.
    configure: fn(Cluster) -> Cluster,
}

/// Sends requests to one node, with the same headers.
#[derive(Clone)]
pub(crate) struct Client {
    router: Router,
    headers: Vec<(&'static str, String)>,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// The body, with invalid UTF-8 replaced.
    pub(crate) text: String,
    /// Null if the body is not JSON.
    pub(crate) json: Value,
}

impl Site {
    /// Starts a node without peers.
    pub(crate) async fn one(host: &Arc<VirtualHost>, builder: Builder, routes: Routes) -> Self {
        let cluster = TestCluster::on_raft(host, host.seed(), 1);
        let node = cluster.start_alone(0, builder).await.expect("the node starts");
        let admins = vec![Client::admin(0, &node, Server::new(node.clone(), routes)).await];
        Self { cluster, nodes: vec![node], admins, configure: identity }
    }

    /// Starts three nodes, and waits for their leader.
    pub(crate) async fn three(
        host: &Arc<VirtualHost>,
        builder: impl Fn(usize) -> Builder,
        routes: impl Fn() -> Routes,
    ) -> Self {
        Self::three_with(host, builder, routes, identity).await
    }

    /// Like [`three`](Self::three), with few heartbeats and pings, for a test that waits a minute for a finding.
    pub(crate) async fn three_quiet(
        host: &Arc<VirtualHost>,
        builder: impl Fn(usize) -> Builder,
        routes: impl Fn() -> Routes,
    ) -> Self {
        let quiet = |config: Cluster| {
            config
                .election_timeout(ms(2000))
                .heartbeat_interval(ms(800))
                .keepalive_timeout(ms(6000))
        };
        Self::three_with(host, builder, routes, quiet).await
    }

    async fn three_with(
        host: &Arc<VirtualHost>,
        builder: impl Fn(usize) -> Builder,
        routes: impl Fn() -> Routes,
        configure: fn(Cluster) -> Cluster,
    ) -> Self {
        let cluster = TestCluster::on_raft(host, host.seed(), 3);
        let nodes = cluster.start_all_with(builder, configure).await.to_vec();
        let has_leader = || nodes.iter().all(|node| node.cluster().status().leader.is_some());
        cluster.wait_until("all nodes know the leader", has_leader).await;
        let mut admins = Vec::new();
        for (number, node) in nodes.iter().enumerate() {
            admins.push(Client::admin(number, node, Server::new(node.clone(), routes())).await);
        }
        Self { cluster, nodes, admins, configure }
    }

    /// Starts the node `number` again, after a kill or a shutdown.
    pub(crate) async fn start_again(&mut self, number: usize, builder: Builder, routes: Routes) {
        let node = match self.nodes.len() {
            1 => self.cluster.start_alone(0, builder).await.expect("the node starts again"),
            _ => {
                let config = (self.configure)(self.cluster.config(number));
                self.cluster
                    .start_with(number, builder, config)
                    .await
                    .expect("the member starts again")
            }
        };
        self.admins[number] = Client::admin(number, &node, Server::new(node.clone(), routes)).await;
        self.nodes[number] = node;
    }

    /// The number of the node that leads.
    pub(crate) fn leader(&self) -> usize {
        leader(&self.nodes)
    }
}

/// `site[0]` sends requests to the first node, with its admin token.
impl Index<usize> for Site {
    type Output = Client;

    fn index(&self, number: usize) -> &Client {
        &self.admins[number]
    }
}

impl Client {
    /// Builds the routes of `server` with an admin token, and returns a client that has it.
    pub(crate) async fn admin(number: usize, node: &Node, server: Server) -> Self {
        let token = format!("the-admin-token-of-node-{number}");
        let server = server.admin(AdminToken::new(&token).expect("the token is long enough"));
        let router = Box::pin(server.into_router()).await.expect("the routes are valid");
        node.set_endpoint(endpoint(number));
        Self { router, headers: vec![("authorization", format!("Bearer {token}"))] }
    }

    pub(crate) fn of(router: Router) -> Self {
        Self { router, headers: Vec::new() }
    }

    /// A client of the same node without any credential.
    pub(crate) fn anonymous(&self) -> Self {
        Self::of(self.router.clone())
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// A client of the same node that has only the pass `secret`.
    pub(crate) fn with_pass(&self, secret: &str) -> Self {
        self.anonymous().with_header("catga-pass", secret)
    }

    /// A client of the same node with a new pass, whose name is that of its role.
    pub(crate) async fn as_role(&self, role: Role) -> Self {
        let created = self.post(&format!("/cluster/passes?role={role}&name={role}")).await;
        assert_eq!(created.status, 201, "{}", created.text);
        self.with_pass(created.json["pass"].as_str().expect("a pass"))
    }

    /// The JSON at `path`. Panics unless the status is 200.
    pub(crate) async fn json(&self, path: &str) -> Value {
        let reply = self.get(path).await;
        assert_eq!(reply.status, 200, "GET {path}: {}", reply.text);
        reply.json
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        self.send("GET", path, None).await
    }

    pub(crate) async fn post(&self, path: &str) -> Reply {
        self.send("POST", path, None).await
    }

    pub(crate) async fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, None).await
    }

    pub(crate) async fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Reply {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request = match body {
            Some(body) => {
                request.header("content-type", "application/json").body(body.to_string().into())
            }
            None => request.body(Body::empty()),
        };
        let request = request.expect("the request is valid");
        let response = self.router.clone().oneshot(request).await.expect("a router never fails");
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.expect("the body is complete");
        Reply {
            status: head.status.as_u16(),
            headers: head.headers,
            text: String::from_utf8_lossy(&body).into_owned(),
            json: serde_json::from_slice(&body).unwrap_or_default(),
        }
    }
}
