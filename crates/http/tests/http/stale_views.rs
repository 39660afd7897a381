//! No reader is admitted by a view that lacks the events which it would get.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use catga::prelude::*;
use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task};
use catga_http::{Routes, get};
use tokio::sync::Notify;
use tower::ServiceExt;

use crate::notes::{Note, Owners, Write, builder};

/// A host whose projections stop folding once they are notified.
#[derive(Debug)]
struct Stalling(Arc<dyn Host>, Arc<Notify>);

impl Host for Stalling {
    fn spawn(&self, name: &'static str, mut task: BoxFuture<'static, ()>) -> Task {
        let stall = self.1.clone();
        let stalling = async move {
            tokio::select! {
                biased;
                () = stall.notified(), if name == "projection" => std::future::pending().await,
                () = &mut task => {}
            }
        };
        self.0.spawn(name, Box::pin(stalling))
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.0.spawn_thread(name, task)
    }

    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.0.listen(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        self.0.connect(address)
    }

    fn files(&self) -> Arc<dyn Files> {
        self.0.files()
    }
}

#[derive(Query, Serialize, Deserialize, utoipa::ToSchema)]
#[query(name = "gate.is-for-ann", reply = bool)]
struct IsForAnn {
    title: String,
}

/// Reads the view of another service.
struct Gate(View<Owners>);

#[service]
impl Gate {
    async fn is_for_ann(&self, IsForAnn { title }: IsForAnn) -> Answer<bool> {
        Ok(title == "public" || self.0.read(|all| all.0[&title] == "ann")?)
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "lender.ping", reply = ())]
struct Ping;

struct Lender;

#[service]
impl Lender {
    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn a_lagging_view_of_another_service_admits_no_former_reader() {
    catga_testkit::run(1, async |host| {
        let (stall, lent) = (Arc::new(Notify::new()), Arc::new(std::sync::OnceLock::new()));
        let borrowed = lent.clone();
        let node = builder()
            .host(Arc::new(Stalling(host, stall.clone())))
            .service(move |n| {
                lent.get_or_init(|| n.projection::<Owners>());
                Lender
            })
            .service(move |_| Gate(borrowed.get().expect("lent").clone()));
        let node = node.start().await.expect("it starts");
        let routes =
            Routes::new("").events_where::<Note, _>("/n/{title}", get::<IsForAnn>(), |may| *may);
        let router = routes.into_router(node.clone()).expect("routes");
        let status = async |path: &str| {
            let request = Request::get(path).body(Body::empty()).expect("a request");
            router.clone().oneshot(request).await.expect("a response").status()
        };
        node.send(Write::new("tea", "ann")).await.expect("written");
        assert_eq!(status("/n/tea").await, 200);
        stall.notify_one();
        for title in ["tea", "public"] {
            let written = crate::notes::Written { title: title.into(), owner: "bob".into() };
            node.publish(written).await.expect("handed over");
        }
        assert_eq!(status("/n/tea").await, 503);
        assert_eq!(status("/n/public").await, 200, "its query reads no view");
    });
}
