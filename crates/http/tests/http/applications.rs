//! Calls between applications over HTTP.

mod refusals;
mod transport;

use std::sync::Arc;

use catga::Context;
use catga::applications::{Export, HttpCalls, Import};
use catga::prelude::*;
use catga_http::{ApiKeys, Principal, Rate, Routes};
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::client::WAIT;
use crate::store::Served;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.charge", reply = String, error = Declined)]
struct Charge {
    order: u32,
    cents: i64,
}

#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Declined {
    #[error("the limit is {0}")]
    #[rejection(code = "payment.declined", kind = Conflict)]
    Limit(i64),
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.charged", stream = Payment, key = order)]
struct Charged {
    order: u32,
    cents: i64,
}

#[derive(Clone, Default)]
struct Payment;

#[aggregate(name = "payment")]
impl Payment {
    fn charged(&mut self, _event: &Charged) {}
}

contract! { PaymentsApi: Charge }

struct Payments;

#[service]
impl Payments {
    /// Replies with the caller.
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<String, Declined> {
        if cmd.cents > 100 {
            return Err(Declined::Limit(100).into());
        }
        tx.append(Charged { order: cmd.order, cents: cmd.cents });
        Ok(Context::current().qualified_principal().unwrap_or_default().to_string())
    }
}

/// A saga whose second charge is declined.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place", error = Declined)]
struct Place {
    order: u32,
}

/// Has the amounts of the copied events.
struct Orders(Arc<Mutex<Vec<i64>>>);

#[service]
impl Orders {
    async fn place(&self, cmd: Place, saga: &Saga) -> Answer<(), Declined> {
        let charge = |cents| Charge { order: cmd.order, cents };
        saga.send(charge(30)).compensate(charge(-30)).await?;
        saga.send(charge(500)).await.map(drop)
    }

    #[subscriber(name = "amounts", each = "cluster", from = "start")]
    async fn note(&self, event: &Charged) -> Result<(), String> {
        self.0.lock().push(event.cents);
        Ok(())
    }
}

fn payments() -> catga::Builder {
    let export = Export::new().contract::<PaymentsApi>().events::<(Charged,)>();
    Catga::builder().service(|_| Payments).export(export.trusted_caller("orders"))
}

/// Routes that serve the exports, and the key of `orders`.
fn routes(dir: &TempDir) -> (Routes, String) {
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("orders").with_grants(["catga:application"]));
    let keys = ApiKeys::in_file(&file).expect("it is valid").prefix("key:");
    (Routes::new("Payments").callers(keys).exports(), key.expect("it is added"))
}

#[tokio::test]
async fn calls_steps_compensations_and_events_cross() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let (routes, key) = routes(&dir);
    let routes = routes.rate(Rate::per_minute(1));
    let payments = Served::start_with(payments(), routes, |server| server).await;
    let calls = HttpCalls::new(format!("http://{}/", payments.address)).api_key(key);
    let import = Import::new("payments", calls).contract::<PaymentsApi>().events::<(Charged,)>();
    let amounts = Arc::<Mutex<Vec<i64>>>::default();
    let service = Orders(amounts.clone());
    let orders = Catga::builder().service(|_| service).import(import).start().await?;

    assert_eq!(orders.send(Charge { order: 1, cents: 1 }).await?, "app:orders");
    for _ in 0..2 {
        let charge = orders.send(Charge { order: 1, cents: 2 }).key("k").principal("zoë");
        assert_eq!(charge.await?, "zoë");
    }
    let placed = orders.send(Place { order: 2 }).await;
    assert!(matches!(placed, Err(Failure::Domain(Declined::Limit(100)))), "{placed:?}");
    WAIT.until("copied", || amounts.lock().len() >= 4).await;
    amounts.lock().sort_unstable();
    assert_eq!(*amounts.lock(), [-30, 1, 2, 30]);
    Ok(())
}

#[tokio::test]
async fn a_response_has_the_headers_and_the_problem_of_the_export() {
    let dir = tempfile::tempdir().expect("a directory");
    let (routes, key) = routes(&dir);
    let served = Served::start_with(payments(), routes, |server| server).await;
    let charge = async |idempotency_key, cents: u32| {
        let headers = [("x-api-key", &*key), ("idempotency-key", idempotency_key)];
        let body = format!(r#"{{"order":1,"cents":{cents}}}"#);
        served.send("POST /catga/call/payment.charge", &headers, &body).await
    };
    let first = charge("a", 1).await;
    assert_eq!((first.json(), first.header("catga-recorded")), ("app:orders".into(), Some("true")));
    assert_ne!(charge("b", 2).await.header("catga-position"), first.header("catga-position"));
    assert_eq!(charge("a", 1).await.header("catga-position"), first.header("catga-position"));
    let declined = charge("c", 101).await;
    assert_eq!(declined.problem(), (409, "the limit is 100".into()));
    assert_eq!(declined.json()["value"]["Limit"], 100);
}

#[tokio::test]
async fn the_total_limits_leave_out_the_calls_of_applications() {
    let dir = tempfile::tempdir().expect("a directory");
    let (routes, key) = routes(&dir);
    let routes = routes
        .total_rate(Rate::per_hour(1))
        .concurrent_requests(1)
        .fallback_open(axum::routing::any(std::future::pending::<()>));
    let served = Served::start_with(payments(), routes, |server| server).await;
    let is_full = || served.node.metrics_text().contains(r#"held{what="concurrent requests"} 1"#);
    let charge = async {
        WAIT.until("the slot is taken", is_full).await;
        let body = r#"{"order":1,"cents":1}"#;
        served.send("POST /catga/call/payment.charge", &[("x-api-key", &key)], body).await
    };
    tokio::select! {
        answered = served.get("/endless", &[]) => panic!("{answered:?}"),
        charged = charge => assert_eq!(charged.status, 200),
    }
}
