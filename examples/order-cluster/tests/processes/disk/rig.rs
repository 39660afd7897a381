use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use catga_cli::client::{Answer, Call, Client, RequestError};
use catga_fleet::{Server, ServerError, ServerOptions};
use order_cluster::messages::{CreateOrder, CustomerOrders};
use order_cluster::order::Order;
use tempfile::TempDir;

use super::frames::Frames;
use crate::program::{PROGRAM, WAIT};

/// A node with its own data directory, and the orders that it acknowledged.
pub(crate) struct Rig {
    _dir: TempDir,
    pub(crate) data: PathBuf,
    pub(crate) server: Server,
    pub(crate) client: Client,
    pub(crate) orders: Vec<Order>,
    /// The length of product ids.
    pub(crate) product_len: usize,
}

pub(crate) fn options(data: &Path) -> ServerOptions {
    ServerOptions::new(PROGRAM, data)
}

impl Rig {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path().join("node1");
        let options = options(&data);
        Self::start_with(dir, options).await
    }

    pub(crate) async fn start_with(dir: TempDir, options: ServerOptions) -> Self {
        let data = options.dir.clone();
        let server = Server::start(options).await.expect("the node starts");
        let client = Client::new(vec![server.address()]);
        Self { _dir: dir, data, server, client, orders: Vec::new(), product_len: 8 }
    }

    /// Sends one order, which may fail.
    pub(crate) async fn try_order(&mut self) -> Result<Answer, RequestError> {
        let order = CreateOrder {
            product_id: "p".repeat(self.product_len),
            quantity: 1,
            customer_id: "ann".to_owned(),
        };
        let answer = self.client.send(&Call::post("/orders", &order)).await?;
        if answer.status == 201 {
            self.orders.push(answer.json().expect("an order"));
        }
        Ok(answer)
    }

    /// Places `count` orders, which must succeed.
    pub(crate) async fn order(&mut self, count: usize) {
        for _ in 0..count {
            let answer = self.try_order().await.expect("an answer");
            assert_eq!(answer.status, 201, "{answer:?}");
        }
    }

    /// Checks that all acknowledged orders can be read.
    pub(crate) async fn expect_all_orders(&mut self) {
        for order in &self.orders {
            let call = Call::get(format!("/orders/{}", order.order_id));
            let read = self.client.send(&call).await.expect("an answer");
            assert_eq!(read.json::<Order>().as_ref(), Some(order), "{}", read.status);
        }
    }

    /// Checks that the customer's list has exactly the acknowledged orders.
    pub(crate) async fn expect_list(&mut self) {
        let answer = self.client.send(&Call::get("/orders/customer/ann")).await.expect("an answer");
        assert_eq!(answer.status, 200, "{answer:?}");
        let listed = answer.json::<CustomerOrders>().expect("a page").orders;
        assert!(listed == self.orders, "{} of {} are listed", listed.len(), self.orders.len());
    }

    /// Waits until the node is idle and all of its writes are synced, and kills it.
    pub(crate) async fn kill_when_idle(&mut self) {
        let is_idle = || {
            let frames = Frames::of_log(&self.data);
            let written = fs::metadata(&frames.path).and_then(|file| file.modified());
            let since = SystemTime::now().duration_since(written.expect("a time"));
            frames.is_synced() && since.is_ok_and(|since| since > Duration::from_millis(250))
        };
        WAIT.until("the log is idle", is_idle).await;
        self.server.kill().expect("the node is killed");
    }

    /// Restarts the node, and waits until it is ready.
    pub(crate) async fn restart(&mut self) {
        self.server.spawn().expect("the node starts");
        self.server.wait_until_ready().await.expect("the node is ready");
    }

    /// Starts the node, which must fail. Returns its log.
    pub(crate) async fn expect_startup_error(&mut self) -> String {
        self.server.spawn().expect("the node starts");
        startup_error(self.server.wait_until_ready().await)
    }
}

/// Returns the log of a node that failed to start.
pub(crate) fn startup_error<T: std::fmt::Debug>(started: Result<T, ServerError>) -> String {
    match started {
        Err(ServerError::Exited { status, output, .. }) if !status.success() => output,
        other => panic!("the start must fail, but returned {other:?}"),
    }
}
