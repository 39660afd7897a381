//! The checks of a [`Courier`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, timeout};
use catga_vocabulary::NodeName;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{Address, CallError, Courier, CourierHandler, InstanceId};

/// Limits each check, so that a call that never ends fails with the name of its rule.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeouts of calls that must succeed, and of calls that must time out.
const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_millis(100);

/// More requests than a courier may run at once.
const FLOOD: usize = 10_000;

/// The handler answers this request only after [`Process::release`].
const HOLD: Bytes = Bytes::from_static(b"hold");
/// The handler answers this request with more bytes than the courier's limit.
const INFLATE: Bytes = Bytes::from_static(b"inflate");
/// The handler does not record this request.
const PING: Bytes = Bytes::from_static(b"ping");

type Connect<'a> = dyn Fn(String, Address) -> BoxFuture<'static, Arc<dyn Courier>> + Sync + 'a;

/// Checks the contract of [`Courier`], as far as that needs no failure of a server.
///
/// `connect` returns the courier of a new process with an address in an application. Each check has an application of
/// its own.
///
/// ```no_run
/// # use std::sync::Arc;
/// # use catga_tape::{Address, Courier};
/// # async fn example(host: Arc<dyn catga_host::Host>, connect: fn(&str, Address) -> Arc<dyn Courier>) {
/// let connect = |application: String, address| async move { connect(&application, address) };
/// catga_tape::conformance::courier_suite(&*host, connect).await;
/// # }
/// ```
///
/// # Panics
/// At the first violation, with the number of the rule.
pub async fn courier_suite<F>(host: &dyn Host, connect: impl Fn(String, Address) -> F + Sync)
where
    F: Future<Output = Arc<dyn Courier>> + Send + 'static,
{
    let connect: &Connect<'_> = &|application, address| Box::pin(connect(application, address));
    let new = || Application { host, connect, name: format!("check{:016x}", host.random()) };
    let checks: [(&str, BoxFuture<'_, ()>); 9] = [
        ("courier 1", Box::pin(courier_1_any_bytes_arrive_unchanged(new()))),
        ("courier 1", Box::pin(courier_1_each_response_reaches_its_request(new()))),
        ("courier 2", Box::pin(courier_2_a_later_process_gets_no_request(new()))),
        ("courier 2", Box::pin(courier_2_processes_of_the_application_are_found(new(), new()))),
        ("courier 3", Box::pin(courier_3_a_closed_process_is_gone(new()))),
        ("courier 3", Box::pin(courier_3_a_request_that_is_too_large_is_not_sent(new()))),
        ("courier 3", Box::pin(courier_3_a_handled_request_is_never_reported_as_unsent(new()))),
        ("courier 4", Box::pin(courier_4_a_call_ends_in_time_and_is_not_repeated(new()))),
        ("courier 5", Box::pin(courier_5_a_flood_is_not_run_at_once(new()))),
    ];
    for (rule, check) in checks {
        let ended = timeout(host, CHECK_TIMEOUT, check).await;
        assert!(ended.is_ok(), "{rule}: the check did not end within {CHECK_TIMEOUT:?}");
    }
}

struct Application<'a> {
    host: &'a dyn Host,
    connect: &'a Connect<'a>,
    name: String,
}

/// A serving courier and its handler.
struct Process {
    courier: Arc<dyn Courier>,
    handler: Arc<Echo>,
}

/// Records and echoes each request.
struct Echo {
    seen: Mutex<Vec<Bytes>>,
    is_released: watch::Sender<bool>,
    message_bytes_max: usize,
}

impl Application<'_> {
    async fn start(&self, name: &str) -> Process {
        let address = Address { name: NodeName::new(name), life: InstanceId(self.host.random()) };
        let courier = (self.connect)(self.name.clone(), address.clone()).await;
        assert_eq!(*courier.address(), address, "courier 2: a courier has the given address");
        let handler = Arc::new(Echo {
            seen: Mutex::default(),
            is_released: watch::Sender::new(false),
            message_bytes_max: courier.message_bytes_max(),
        });
        courier.serve(handler.clone()).await.expect("the courier serves");
        Process { courier, handler }
    }

    /// Starts a caller and a callee, and waits until the callee is reachable.
    async fn pair(&self) -> (Process, Process) {
        let caller = self.start("caller").await;
        let callee = self.start("callee").await;
        self.wait_until_reached(&caller, &callee).await;
        (caller, callee)
    }

    /// The servers of a cluster may need some time to learn of a process.
    async fn wait_until_reached(&self, from: &Process, to: &Process) {
        while !from.courier.discover(SHORT).await.contains(to.address())
            || from.call(to, PING, LONG).await.is_err()
        {
            self.host.sleep(SHORT / 10).await;
        }
    }

    async fn wait_until_gone(&self, from: &Process, to: &Process) {
        while from.call(to, PING, SHORT * 5).await != Err(CallError::Gone) {
            self.host.sleep(SHORT / 10).await;
        }
    }

    async fn wait_until_seen(&self, process: &Process) {
        while process.seen().is_empty() {
            self.host.sleep(SHORT / 10).await;
        }
    }
}

impl Process {
    fn address(&self) -> &Address {
        self.courier.address()
    }

    async fn call(&self, to: &Self, request: Bytes, within: Duration) -> Result<Bytes, CallError> {
        self.courier.call(to.address(), request, within).await
    }

    fn seen(&self) -> Vec<Bytes> {
        self.handler.seen.lock().clone()
    }

    fn release(&self) {
        self.handler.is_released.send_replace(true);
    }
}

impl CourierHandler for Echo {
    fn handle(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        if request != PING {
            self.seen.lock().push(request.clone());
        }
        let mut is_released = self.is_released.subscribe();
        let max = self.message_bytes_max;
        Box::pin(async move {
            if request == HOLD {
                // It fails when the check has ended.
                let _ = is_released.wait_for(|is_released| *is_released).await;
            }
            if request == INFLATE { vec![0; max + 1].into() } else { request }
        })
    }
}

async fn courier_1_any_bytes_arrive_unchanged(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let largest = (0..caller.courier.message_bytes_max()).map(|index| (index % 251) as u8);
    let requests = [Bytes::new(), Bytes::from_static(b"\r\n\0\r\n"), largest.collect()];
    for request in &requests {
        let response = caller.call(&callee, request.clone(), LONG).await;
        let length = response.as_ref().map(Bytes::len);
        assert!(
            response.as_ref() == Ok(request),
            "courier 1: {} bytes, got {length:?}",
            request.len()
        );
    }
    assert!(callee.seen() == requests, "courier 1: the handler sees each request once");
}

async fn courier_1_each_response_reaches_its_request(application: Application<'_>) {
    let (one, other) = application.pair().await;
    application.wait_until_reached(&other, &one).await;
    // The first request is answered last.
    let held = one.call(&other, HOLD, LONG);
    let others = async {
        let calls = (0..200).map(async |number| {
            let (from, to) = if number % 2 == 0 { (&one, &other) } else { (&other, &one) };
            let request = Bytes::from(format!("request {number}"));
            let response = from.call(to, request.clone(), LONG).await;
            assert_eq!(response, Ok(request), "courier 1: the response is that of its request");
        });
        join_all(calls).await;
        other.release();
    };
    let (held, ()) = futures_util::future::join(held, others).await;
    assert_eq!(held, Ok(HOLD), "courier 1: a slow request has its own response");
    assert_eq!((one.seen().len(), other.seen().len()), (100, 101), "courier 1: each arrives once");
}

async fn courier_2_a_later_process_gets_no_request(application: Application<'_>) {
    let (caller, former) = application.pair().await;
    former.courier.close().await;
    let later = application.start(former.address().name.as_str()).await;
    application.wait_until_reached(&caller, &later).await;
    let response = caller.call(&former, Bytes::from_static(b"former"), SHORT * 5).await;
    assert!(response.is_err(), "courier 2: the former process has ended: {response:?}");
    let request = Bytes::from_static(b"later");
    assert_eq!(caller.call(&later, request.clone(), LONG).await, Ok(request.clone()), "courier 2");
    assert_eq!(later.seen(), [request], "courier 2: a process sees only its own requests");
}

async fn courier_2_processes_of_the_application_are_found(
    application: Application<'_>,
    another: Application<'_>,
) {
    let own = application.start("node").await;
    let _stranger = another.start("stranger").await;
    // A duplicate name, and names with characters that are special to servers.
    let mut others = Vec::new();
    for name in ["node", "*", "höst.example.com:5001 >"] {
        let other = application.start(name).await;
        application.wait_until_reached(&own, &other).await;
        others.push(other);
    }
    let found = own.courier.discover(SHORT).await;
    let is_other = |found| others.iter().any(|other| other.address() == found);
    assert!(found.iter().all(is_other), "courier 2: only its other processes: {found:?}");
    for other in &others {
        let name = Bytes::from(other.address().name.to_string());
        assert_eq!(own.call(other, name.clone(), LONG).await, Ok(name.clone()), "courier 2");
        assert_eq!(other.seen(), [name], "courier 2: a process sees only its own requests");
    }
}

async fn courier_3_a_closed_process_is_gone(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let unknown = Address { name: NodeName::new("unknown"), life: InstanceId(1) };
    let response = caller.courier.call(&unknown, Bytes::new(), LONG).await;
    let is_definite = matches!(response, Err(CallError::Gone | CallError::NotSent(_)));
    assert!(is_definite, "courier 3: no process has ever served the address: {response:?}");

    callee.courier.close().await;
    application.wait_until_gone(&caller, &callee).await;
    let response = caller.call(&callee, Bytes::new(), LONG).await;
    assert_eq!(response, Err(CallError::Gone), "courier 3: the process has closed its courier");
    assert!(callee.seen().is_empty(), "courier 3: no handler sees a request that is reported gone");
}

async fn courier_3_a_request_that_is_too_large_is_not_sent(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let request = vec![0; caller.courier.message_bytes_max() + 1];
    let response = caller.call(&callee, request.into(), LONG).await.map(|bytes| bytes.len());
    assert!(matches!(response, Err(CallError::NotSent(_))), "courier 3: {response:?}");
    assert_eq!(caller.call(&callee, PING, LONG).await, Ok(PING), "courier 3: the courier goes on");
    assert!(callee.seen().is_empty(), "courier 3: no handler sees a request that was not sent");
}

async fn courier_3_a_handled_request_is_never_reported_as_unsent(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let held = caller.call(&callee, HOLD, SHORT * 5);
    let (held, ()) = futures_util::future::join(held, async {
        application.wait_until_seen(&callee).await;
        let inflated = caller.call(&callee, INFLATE, SHORT * 5).await.map(|bytes| bytes.len());
        let is_unknown = matches!(inflated, Err(CallError::Unknown(_)));
        assert!(is_unknown, "courier 3: the response is too large: {inflated:?}");
        callee.courier.close().await;
    })
    .await;
    let is_unknown = matches!(held, Err(CallError::Unknown(_)));
    assert!(is_unknown, "courier 3: the process has closed while it handled the request: {held:?}");
}

async fn courier_4_a_call_ends_in_time_and_is_not_repeated(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let response = timeout(application.host, LONG, caller.call(&callee, HOLD, SHORT * 2)).await;
    let is_unknown = matches!(response, Ok(Err(CallError::Unknown(_))));
    assert!(is_unknown, "courier 4: the handler does not answer in time: {response:?}");
    application.wait_until_seen(&callee).await;
    callee.release();
    let next = caller.call(&callee, PING, LONG).await;
    assert_eq!(next, Ok(PING), "courier 1: a late response is not that of the next request");
    assert_eq!(callee.seen(), [HOLD], "courier 1: a request is not repeated");
}

async fn courier_5_a_flood_is_not_run_at_once(application: Application<'_>) {
    let (caller, callee) = application.pair().await;
    let calls = (0..FLOOD).map(|_| caller.courier.call(callee.address(), HOLD, SHORT * 10));
    let responses = join_all(calls).await;
    let is_unknown = |response: &&_| matches!(response, Err(CallError::Unknown(_)));
    let unknown = responses.iter().filter(is_unknown).count();
    let running = callee.seen().len();
    assert!(running < FLOOD, "courier 5: the handler runs all {FLOOD} requests");
    assert!(running <= unknown, "courier 3: {running} requests run, and {unknown} may");
    callee.release();
    application.wait_until_reached(&caller, &callee).await;
}
