//! Each request is one log line.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex, OnceLock};

use catga::prelude::{Answer, Catga, Command, Deserialize, Fault, Serialize, Tx, service};
use catga_http::{Problem, Routes, post};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::notes::SECRET;
use crate::order_routes::start;
use crate::store::Served;

/// Collects the lines of a target up to a level.
#[derive(Clone)]
pub(crate) struct Lines(Level, &'static str, Arc<Mutex<Vec<String>>>);

impl Lines {
    pub(crate) fn new(level: Level, target: &'static str) -> Self {
        Self(level, target, Arc::default())
    }

    /// Collects the lines of this thread until the guard is dropped.
    pub(crate) fn capture(&self) -> DefaultGuard {
        // While only one dispatcher exists, tracing asks the thread that first reaches a line whether it is wanted,
        // and caches the answer. A test without a subscriber would then disable the line for this test too.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(NoSubscriber::new()));
        tracing::subscriber::set_default(self.clone())
    }

    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.2.lock().expect("not poisoned"))
    }
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.0 && metadata.target().starts_with(self.1)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(event.metadata().level().to_string());
        event.record(&mut line);
        self.2.lock().expect("not poisoned").push(line.0);
    }
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() != "duration_ms" {
            write!(self.0, " {}={value:?}", field.name()).expect("a String takes any text");
        }
    }
}

async fn lines(level: Level) -> Vec<String> {
    lines_of("catga_http", level).await
}

async fn lines_of(target: &'static str, level: Level) -> Vec<String> {
    let lines = Lines(level, target, Arc::default());
    let _guard = lines.capture();
    let shop = start().await;
    let trace = ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    shop.order(&[trace], "C").await;
    shop.send("GET /orders/7", &[], "").await;
    shop.send("PUT /probe/fail/panic", &[trace], "").await;
    lines.2.lock().expect("not poisoned").clone()
}

#[tokio::test]
async fn each_request_is_one_line_with_its_ids() {
    let lines = lines(Level::INFO).await;
    assert_eq!(lines.len(), 4, "{lines:#?}");
    let created = "INFO message=answered method=\"POST\" route=\"/orders\" status=201 \
                   trace_id=4bf92f3577b34da6a3ce929d0e0e4736 message_id=";
    assert!(lines[0].starts_with(created), "{}", lines[0]);
    assert!(lines[1].contains("status=400 trace_id="), "{}", lines[1]);
    assert!(
        lines[2].starts_with("ERROR") && lines[2].contains("the secret is 4711"),
        "{}",
        lines[2]
    );
    assert!(lines[3].contains("status=500"), "{}", lines[3]);
}

#[tokio::test]
async fn request_lines_have_their_own_target() {
    let lines = lines_of("catga_http::access", Level::INFO).await;
    assert_eq!(lines.len(), 3, "{lines:#?}");
    assert!(lines.iter().all(|line| line.contains("message=answered")), "{lines:#?}");
}

#[tokio::test]
async fn only_failures_are_logged_at_level_warn() {
    let lines = lines(Level::WARN).await;
    assert_eq!(lines.len(), 1, "{lines:#?}");
    assert!(lines[0].starts_with("ERROR"), "{}", lines[0]);
}

#[tokio::test]
async fn a_failed_backup_is_logged_with_the_reason() {
    let lines = Lines(Level::WARN, "catga_runtime::maintenance::backups", Arc::default());
    let _guard = lines.capture();
    let refused = start().await.node.backup("/backups/shop").await;
    let error = refused.expect_err("it keeps nothing");
    let lines = lines.2.lock().expect("not poisoned").clone();
    let why = format!("ERROR message=no backup was made error={error} dir=\"/backups/shop\"");
    assert_eq!(lines, [why]);
}

#[derive(Command, Serialize, Deserialize, utoipa::ToSchema)]
#[command(name = "mail.send")]
struct SendMail {}

struct Mailer;

#[service]
impl Mailer {
    async fn send(&self, _cmd: SendMail, _tx: &mut Tx) -> Answer<()> {
        Err(Fault::internal(SECRET).into())
    }
}

#[tokio::test]
async fn a_node_with_root_keys_logs_the_text_of_a_fault_only_at_level_trace() {
    let lines = Lines(Level::TRACE, "catga", Arc::default());
    let _guard = lines.capture();
    let own = axum::routing::post(async || Problem::from(Fault::internal(SECRET)));
    let routes = Routes::new("Mail")
        .route("/mail", post::<SendMail>())
        .merge(axum::Router::new().route("/own", own));
    let node = Catga::builder().personal_data(catga::RootKeys::random()).service(|_| Mailer);
    let served = Served::start_with(node, routes, |server| server).await;
    for request in ["POST /mail", "POST /own"] {
        assert_eq!(served.send(request, &[], "").await.status, 500);
        let mut quotes = std::mem::take(&mut *lines.2.lock().expect("not poisoned"));
        quotes.retain(|line| line.contains(SECRET));
        assert!(
            !quotes.is_empty() && quotes.iter().all(|it| it.starts_with("TRACE")),
            "{quotes:?}"
        );
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.queue")]
struct QueueMail {}

struct LateMailer;

#[service]
impl LateMailer {
    async fn queue(&self, _cmd: QueueMail, _tx: &mut Tx) -> Answer<()> {
        Err(Fault::new(catga::FaultCode::DeadlineBeforeStart, "too late").into())
    }
}

#[test]
fn missed_deadlines_are_one_warning_a_second_with_their_number() {
    use catga_host::Host;

    let lines = Lines::new(Level::WARN, "catga_runtime::command::durable::command_log");
    let _guard = lines.capture();
    catga_testkit::run(1, async |host| {
        let node = Catga::builder().service(|_| LateMailer).host(host.clone()).start().await;
        let node = node.expect("starts");
        for _ in 0..100 {
            node.send(QueueMail {}).await.expect_err("it is late");
        }
        host.sleep(std::time::Duration::from_secs(1)).await;
        node.send(QueueMail {}).await.expect_err("it is late");
    });
    let lines = lines.take();
    assert_eq!(lines.len(), 2, "{lines:#?}");
    assert!(lines[1].contains(" skipped=99 "), "{lines:#?}");
}
