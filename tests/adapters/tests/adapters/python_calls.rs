//! A script calls an export with JSON, through the official NATS client for Python.

use std::collections::BTreeMap;
use std::path::Path;

use catga::applications::{Export, NatsCalls};
use catga::prelude::*;
use catga_servers::{Nats, python_with_nats};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.charge", reply = Account, error = Declined)]
struct Charge {
    account: String,
    cents: u64,
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "payment.account", reply = Account)]
struct GetAccount {
    account: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.charged", stream = Account, key = account)]
struct Charged {
    account: String,
    cents: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Account {
    charged: u64,
}

#[aggregate(name = "account")]
impl Account {
    fn charged(&mut self, event: &Charged) {
        self.charged += event.cents;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Accounts(BTreeMap<String, u64>);

#[projection(name = "accounts", version = 1)]
impl Accounts {
    fn charged(&mut self, event: &Charged) {
        *self.0.entry(event.account.clone()).or_default() += event.cents;
    }
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Declined {
    #[error("the limit is {limit} cents")]
    #[rejection(code = "over-limit")]
    OverLimit { limit: u64 },
}

contract! { PaymentsApi: Charge, GetAccount }

struct Payments(View<Accounts>);

#[service]
impl Payments {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<Account, Declined> {
        if cmd.cents > 1000 {
            return Err(Declined::OverLimit { limit: 1000 }.into());
        }
        let account = tx.open::<Account>(&cmd.account).await?;
        Ok(account.emit(Charged { account: cmd.account, cents: cmd.cents })?.into_state())
    }

    async fn account(&self, query: GetAccount) -> Answer<Account> {
        let charged = self.0.read(|accounts| accounts.0.get(&query.account).copied())?;
        Ok(Account { charged: charged.unwrap_or_default() })
    }
}

#[tokio::test]
async fn a_python_script_calls_an_export_with_json() {
    let server = Nats::start("jetstream: false").expect("NATS");
    let nats = NatsCalls::new(server.url(), "payments");
    let export = Export::new().contract::<PaymentsApi>().caller("backoffice").over(nats);
    let builder = Catga::builder().service(|n| Payments(n.projection())).export(export);
    let node = builder.start().await.expect("it starts");

    let mut python = tokio::process::Command::from(python_with_nats().expect("the client"));
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/adapters/python_calls/client.py");
    let output = python.arg(script).arg(server.url()).output().await.expect("Python runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let account = node.ask(GetAccount { account: "zoë".into() }).await.expect("an account");
    assert_eq!(account.charged, 500);
}
