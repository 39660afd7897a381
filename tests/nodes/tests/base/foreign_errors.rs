//! Errors of other libraries in handlers and steps.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::http::Problem;
use catga::prelude::*;

#[derive(Debug, thiserror::Error)]
enum DriverError {
    #[error("cannot reserve")]
    Query(#[source] Box<Self>),
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
}

fn outage() -> DriverError {
    DriverError::Query(Box::new(DriverError::Connect(io::Error::other("db7 is down"))))
}

#[test]
fn an_error_in_any_wrapper_names_each_cause_once() {
    let shared: Arc<dyn Error + Send + Sync> = Arc::new(outage());
    for fault in [
        Fault::from_error(outage()),
        Fault::from_error(Box::new(outage())),
        Fault::from_error(Box::<dyn Error + Send + Sync>::from(outage())),
        Fault::from_error(&*shared),
        Fault::from_error(shared),
    ] {
        assert_eq!(fault.message(), "cannot reserve: cannot connect: db7 is down");
    }
}

#[test]
fn a_caller_over_http_does_not_read_the_error() {
    let problem = format!("{:?}", Problem::from(Fault::from_error(outage())));
    assert!(problem.contains("internal"), "{problem}");
    for part in ["cannot reserve", "cannot connect", "db7 is down"] {
        assert!(!problem.contains(part), "{problem}");
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "stock.reserve", reply = u32)]
struct Reserve;

struct Warehouse {
    attempts: AtomicU32,
}

#[service]
impl Warehouse {
    async fn reserve(&self, _cmd: Reserve, saga: &Saga) -> Answer<u32> {
        let query = || match self.attempts.fetch_add(1, Ordering::Relaxed) {
            ..20 => Err(outage()),
            failed => Ok(failed),
        };
        saga.run("reserve", || async { Ok(query().map_err(Fault::from_error)?) }).await
    }
}

#[test]
fn a_step_is_retried_until_its_database_is_back() {
    catga_testkit::run(1, async |host| {
        let builder = Catga::builder().host(host).service(|_| Warehouse { attempts: 0.into() });
        let node = builder.start().await.unwrap();
        assert_eq!(node.send(Reserve).deadline(Duration::from_hours(1)).await, Ok(20));
    });
}
