use std::collections::HashMap;
use std::io;
use std::time::Duration;

use catga_tape::StoreError;
use futures_util::future::join3;
use redis::{ErrorKind, RedisError, RedisResult, cmd};
use tokio::time::timeout;

use crate::connector::Connector;
use crate::location::{Address, Login, Service};
use crate::session::{Session, reason};

/// How long a sentinel may take. Short, since a silent one delays each round by as much.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// One sentinel, and the connection to it.
pub(super) struct Sentinel {
    pub(super) address: Address,
    session: Option<Session>,
}

/// What a sentinel knows of a service.
pub(super) struct Report {
    pub(super) primary: Address,
    /// Each failover raises it. Zero if the user may not see it.
    pub(super) epoch: u64,
    /// The other sentinels that it reaches.
    pub(super) others: Vec<Address>,
    /// The sentinels that it knows and cannot reach.
    pub(super) down: Vec<Address>,
}

type Fields = HashMap<String, String>;

impl Sentinel {
    pub(super) fn new(address: Address) -> Self {
        Self { address, session: None }
    }

    pub(super) async fn ask(
        &mut self,
        connector: &Connector,
        service: &Service,
    ) -> Result<Report, StoreError> {
        let asked =
            timeout(ANSWER_TIMEOUT, Box::pin(self.connect_and_ask(connector, service))).await;
        let address = &self.address;
        let name = &service.name;
        match asked.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into())) {
            Ok(Some(report)) => Ok(report),
            Ok(None) => Err(StoreError::Unusable(format!(
                "the sentinel at {address} knows no service `{name}`: check `serviceName` in Redis__Connection"
            ))),
            Err(error) => Err(explain(&error, address)),
        }
    }

    async fn connect_and_ask(
        &mut self,
        connector: &Connector,
        service: &Service,
    ) -> RedisResult<Option<Report>> {
        let mut session = match self.session.take().filter(|session| !session.is_closed()) {
            Some(session) => session,
            None => connector.connect(&self.address, &service.login).await?,
        };
        let mut answer = report(&session, &service.name).await;
        let shared = &connector.location.login;
        // Sentinels often have the password of their primary, and as often none.
        let is_refused =
            answer.as_ref().is_err_and(|error| matches!(error.code(), Some("NOAUTH" | "NOPERM")));
        if is_refused && service.login == Login::default() && *shared != Login::default() {
            session = connector.connect(&self.address, shared).await?;
            answer = report(&session, &service.name).await;
        }
        self.session = answer.is_ok().then_some(session);
        answer
    }
}

async fn report(session: &Session, service: &str) -> RedisResult<Option<Report>> {
    // The epoch first, so that the address is at least as new. During a failover, only the second command has that.
    let question = |name: &str| cmd("SENTINEL").arg(name).arg(service).take();
    let state = question("MASTER");
    let primary = question("GET-MASTER-ADDR-BY-NAME");
    let others = question("SENTINELS");
    let (state, primary, others) = join3(
        session.query::<Fields>(&state),
        session.query::<Option<(String, u16)>>(&primary),
        session.query::<Vec<Fields>>(&others),
    )
    .await;
    let epoch = state.ok().and_then(|state| state.get("config-epoch")?.parse().ok());
    let others = others.unwrap_or_default().into_iter();
    let (others, down): (Vec<_>, Vec<_>) = others
        .partition(|fields| fields.get("flags").is_some_and(|flags| !flags.contains("s_down")));
    let address = |fields: Fields| {
        Some(Address { host: fields.get("ip")?.clone(), port: fields.get("port")?.parse().ok()? })
    };
    Ok(primary?.map(|(host, port)| Report {
        primary: Address { host, port },
        epoch: epoch.unwrap_or_default(),
        others: others.into_iter().filter_map(address).collect(),
        down: down.into_iter().filter_map(address).collect(),
    }))
}

fn explain(error: &RedisError, address: &Address) -> StoreError {
    let why = reason(error);
    let is_login = error.kind() == ErrorKind::AuthenticationFailed;
    let remedy = if is_login || matches!(error.code(), Some("NOAUTH" | "NOPERM")) {
        "check `sentinelUser` and `sentinelPassword`"
    } else if why.contains("unknown command") {
        "it is no sentinel, so name sentinels or remove `serviceName`"
    } else if why.to_ascii_lowercase().contains("certificate") {
        "check `sslHost`, `cacert`, `cert` and `key`"
    } else {
        let tls =
            if error.is_connection_refusal() { "" } else { ": check `sentinelSsl` if it runs" };
        return StoreError::Unavailable(format!(
            "cannot reach the sentinel at {address} ({why}){tls}"
        ));
    };
    StoreError::Unusable(format!("the sentinel at {address}: {why}: {remedy} in Redis__Connection"))
}
