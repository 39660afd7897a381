//! The log of a process has the correlation id of a request in the lines of all that the request causes.

use std::{env, process};

use catga::prelude::*;
use catga_http::{Routes, post};
use serde_json::Value;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use crate::app::TestApp;

/// Makes the test below the program.
const IS_PROGRAM: &str = "TEST_IS_PROGRAM";

/// Without escapes, it would add a field to its line.
const ID: &str = r#"c-7","level":"ERROR \"#;

/// Has a permit for each job that has succeeded.
static FINISHED: Semaphore = Semaphore::const_new(0);

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "book")]
struct Book {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail")]
struct Mail {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay")]
struct Pay {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "fail")]
struct Fail {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "booked", stream = Seat, key = seat)]
struct Booked {
    seat: u32,
}

#[derive(Clone)]
struct Seat;

#[aggregate(name = "seat")]
impl Seat {
    fn booked(_event: &Booked) -> Self {
        Self
    }
}

#[derive(Default)]
struct Theatre {
    tried: std::sync::Mutex<std::collections::BTreeSet<&'static str>>,
}

impl Theatre {
    fn fail_once(&self, job: &'static str) -> Result<(), Fault> {
        tracing::info!("in the {job}");
        if self.tried.lock().expect("not poisoned").insert(job) {
            return Err(Fault::from_error(std::io::Error::other("it is busy")));
        }
        FINISHED.add_permits(1);
        Ok(())
    }
}

#[service]
impl Theatre {
    async fn book(&self, _cmd: Book, tx: &mut Tx) -> Answer<()> {
        tracing::info!("in the handler");
        tx.append(Booked { seat: 7 });
        tx.send(Mail {});
        tx.send(Pay {});
        Ok(())
    }

    async fn mail(&self, _cmd: Mail) -> Answer<()> {
        Ok(self.fail_once("send")?)
    }

    async fn pay(&self, _cmd: Pay, saga: &Saga) -> Answer<()> {
        saga.run("charge", || async { Answer::<()>::Ok(self.fail_once("step")?) }).await
    }

    async fn fail(&self, _cmd: Fail) -> Answer<()> {
        Err(Fault::internal("a bug").into())
    }

    #[subscriber(name = "print", each = "cluster", from = "start")]
    async fn print(&self, _event: &Booked) -> Result<(), Fault> {
        self.fail_once("subscriber")
    }
}

async fn program() {
    let _logging = catga::logging::start().expect("it is the only subscriber");
    let node = Catga::builder().service(|_| Theatre::default()).start().await.expect("it starts");
    let own = axum::routing::post(async || tracing::info!("in the route"));
    let routes = Routes::new("")
        .route("/book", post::<Book>())
        .route("/fail", post::<Fail>())
        .merge(axum::Router::new().route("/own", own));
    let app = TestApp::new(node, routes);
    for request in ["POST /book", "POST /fail", "POST /own", "POST /none"] {
        app.send(request, &[("x-correlation-id", ID)], "{}").await;
    }
    FINISHED.acquire_many(3).await.expect("it is open").forget();
}

fn log_of_program(format: &str) -> String {
    let mut command = process::Command::new(env::current_exe().expect("the test has a path"));
    command.args(["--exact", "log_correlation::each_line_has_the_id_once"]).env_clear();
    command.envs([(IS_PROGRAM, "1"), ("RUST_LOG", "debug"), ("LOG_FORMAT", format)]);
    String::from_utf8(command.output().expect("it runs").stderr).expect("UTF-8")
}

#[tokio::test]
async fn each_line_has_the_id_once() {
    if env::var_os(IS_PROGRAM).is_some() {
        return program().await;
    }
    for (format, before_message) in [("text", ": "), ("json", r#""message":""#)] {
        let log = log_of_program(format);
        for message in [
            "in the handler",
            "in the send",
            "in the step",
            "in the subscriber",
            "in the route",
            "done",
            "answered",
            "a request failed",
            "a job failed",
            "a step of a saga failed",
            "delivery failed",
        ] {
            let message = format!("{before_message}{message}");
            assert!(log.contains(&message), "{message} is not in {log}");
            for line in log.lines().filter(|line| line.contains(&message)) {
                assert_eq!(line.matches("correlation_id").count(), 1, "{line}");
                if format == "json" {
                    let fields: Value = serde_json::from_str(line).expect("JSON");
                    assert_eq!(fields["correlation_id"], ID, "{line}");
                } else {
                    assert!(line.contains(&format!(" correlation_id={ID:?}")), "{line}");
                }
            }
        }
    }
}
