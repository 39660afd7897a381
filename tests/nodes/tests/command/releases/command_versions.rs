//! A command and its answer are upcast or refused when they cross between two releases.

use catga::errors::Outcome;
use catga::prelude::*;
use catga::{Builder, FaultCode};
use catga_tests::{TestCluster, fault};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "purse.paid", stream = Purse, key = purse)]
struct Paid {
    purse: u32,
}

#[derive(Clone, Default)]
struct Purse;

#[aggregate(name = "purse")]
impl Purse {
    fn paid(&mut self, _event: &Paid) {}
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
enum Declined {
    #[error("nothing to pay")]
    Nothing,
    #[error("the limit is {0}")]
    #[rejection(code = "limit")]
    Limit(u64),
}

/// Amounts are euros.
mod first {
    use super::*;

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "purse.pay", reply = String, error = Declined)]
    pub(super) struct Pay(pub(super) u64);

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "purse.empty", reply = u64)]
    pub(super) struct Empty;

    pub(super) struct Purses;

    #[service]
    impl Purses {
        async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<String, Declined> {
            tx.append(Paid { purse: 1 });
            Ok(format!("{} euros", cmd.0))
        }

        async fn empty(&self, _cmd: Empty, tx: &mut Tx) -> Answer<u64> {
            tx.append(Paid { purse: 1 });
            Ok(7)
        }
    }

    pub(super) fn node() -> Builder {
        Catga::builder().service(|_| Purses)
    }
}

/// Defines a release whose amounts are `$per_euro` parts of a euro.
macro_rules! release {
    ($name:ident, $version:literal, $per_euro:literal, past $past:literal, $factor:literal) => {
        mod $name {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "purse.pay", version = $version, past = PastPay, reply = String, error = Declined)]
            pub(super) struct Pay(pub(super) u64);

            #[derive(catga::Past, Deserialize)]
            #[past(name = "purse.pay", version = $past)]
            pub(super) struct PastPay(u64);

            impl From<PastPay> for Pay {
                fn from(past: PastPay) -> Self {
                    Self(past.0 * $factor)
                }
            }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "purse.empty", version = $version, reply = Amount, past_reply = PastAmount)]
            pub(super) struct Empty;

            #[derive(Debug, PartialEq, Serialize, Deserialize)]
            pub(super) struct Amount(pub(super) u64);

            #[derive(catga::Past, Deserialize)]
            #[past(name = "purse.empty", version = $past)]
            pub(super) struct PastAmount(u64);

            impl From<PastAmount> for Amount {
                fn from(past: PastAmount) -> Self {
                    Self(past.0 * $factor)
                }
            }

            pub(super) struct Purses;

            #[service]
            impl Purses {
                async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<String, Declined> {
                    tx.append(Paid { purse: 1 });
                    match cmd.0 / $per_euro {
                        _ if cmd.0 == 0 => Err(Declined::Nothing.into()),
                        100.. => Err(Declined::Limit(100 * $per_euro).into()),
                        euros => Ok(format!("{euros} euros")),
                    }
                }

                async fn empty(&self, _cmd: Empty, tx: &mut Tx) -> Answer<Amount> {
                    tx.append(Paid { purse: 1 });
                    Ok(Amount(7 * $per_euro))
                }
            }

            pub(super) fn node() -> Builder {
                Catga::builder().service(|_| Purses)
            }
        }
    };
}

release!(second, 2, 100, past 1, 100);
release!(third, 3, 1000, past 2, 10);

async fn payments(node: &Node) -> usize {
    node.events().of::<Paid>().page(100).await.expect("read").events.len()
}

#[test]
fn newer_leader_upcasts_a_command_and_refuses_what_the_caller_would_misread() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, second::node()).await;
        let older = cluster.start(1, first::node()).await;
        assert_eq!(older.send(first::Pay(5)).await, Ok("5 euros".to_owned()));
        assert_eq!(older.send(first::Pay(0)).await, Err(Failure::Domain(Declined::Nothing)));
        assert_eq!(fault(older.send(first::Pay(200)).await).code(), FaultCode::Unreadable);
        let refused = fault(older.send(first::Empty).await);
        assert_eq!(refused.code(), FaultCode::UpgradePending, "{refused}");
        assert_eq!((refused.outcome(), payments(&leader).await), (Outcome::NotExecuted, 1));
    });
}

#[test]
fn older_leader_refuses_a_newer_command() {
    catga_testkit::run(2, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, first::node()).await;
        let newer = cluster.start(1, second::node()).await;
        let refused = fault(newer.send(second::Pay(500)).await);
        assert_eq!(refused.code(), FaultCode::UpgradePending, "{refused}");
        assert_eq!((refused.outcome(), payments(&leader).await), (Outcome::NotExecuted, 0));
    });
}

#[test]
fn remote_command_runs_on_the_node_that_has_its_version() {
    catga_testkit::run(3, async |host| {
        let cluster = TestCluster::on_server(&host, 3, 3);
        let _older = cluster.start(0, first::node()).await;
        let _newer = cluster.start(1, second::node()).await;
        let caller = cluster.start(2, Catga::builder().remote::<second::Pay>()).await;
        for _ in 0..4 {
            assert_eq!(caller.send(second::Pay(500)).await, Ok("5 euros".to_owned()));
        }
    });
}

#[test]
fn answer_under_a_key_is_upcast_or_refused_by_another_release() {
    catga_testkit::run(4, async |host| {
        let cluster = TestCluster::on_raft(&host, 4, 1);
        let start = async |builder| cluster.start_alone(0, builder).await.expect("it starts");
        let node = start(first::node()).await;
        assert_eq!(node.send(first::Empty).key("first").await, Ok(7));
        node.shutdown().await;
        cluster.power_cycle(0).await;

        let node = start(second::node()).await;
        let unsure = fault(node.send(second::Empty).key("first").await);
        assert_eq!((unsure.code(), unsure.outcome()), (FaultCode::Unreadable, Outcome::Unknown));
        for _ in 0..2 {
            assert_eq!(node.send(second::Empty).key("second").await, Ok(second::Amount(700)));
        }
        node.send(second::Pay(500)).key("pay").await.expect("paid");
        let other = fault(node.send(second::Pay(600)).key("pay").await);
        assert_eq!(other.code(), FaultCode::PayloadMismatch);
        node.shutdown().await;
        cluster.power_cycle(0).await;

        let node = start(third::node()).await;
        assert_eq!(node.send(third::Empty).key("second").await, Ok(third::Amount(7000)));
        // A new key would pay twice.
        let unsure = fault(node.send(third::Pay(5000)).key("pay").await);
        assert_eq!(
            (unsure.code(), unsure.outcome()),
            (FaultCode::PayloadMismatch, Outcome::Unknown)
        );
        node.shutdown().await;
        cluster.power_cycle(0).await;

        let node = start(first::node()).await;
        let newer = fault(node.send(first::Empty).key("second").await);
        assert_eq!((newer.code(), payments(&node).await), (FaultCode::Unreadable, 3));
    });
}

/// Defines a release with version 2 of a command.
macro_rules! invoices {
    ($name:ident $($past:tt)*) => {
        mod $name {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "invoice.pay", version = 2, reply = u64, error = Declined $($past)*)]
            pub(super) struct Pay {
                pub(super) cents: u64,
            }

            pub(super) struct Invoices;

            #[service]
            impl Invoices {
                async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<u64, Declined> {
                    tx.append(Paid { purse: 1 });
                    if cmd.cents > 900 { Err(Declined::Limit(900).into()) } else { Ok(cmd.cents) }
                }
            }

            pub(super) async fn pay_under_keys(node: &Node) {
                assert_eq!(node.send(Pay { cents: 500 }).key("a").await, Ok(500));
                let rejected = node.send(Pay { cents: 901 }).key("b").await;
                assert_eq!(rejected, Err(Failure::Domain(Declined::Limit(900))));
            }
        }
    };
}

invoices!(unversioned);
invoices!(versioned, past = PayEuros, past_reply = PaidEuros);
invoices!(extended, past = PayFixedPrice);

#[derive(catga::Past, Deserialize)]
#[past(name = "invoice.pay", version = 1)]
struct PayFixedPrice {}

impl From<PayFixedPrice> for extended::Pay {
    fn from(_: PayFixedPrice) -> Self {
        Self { cents: 100 }
    }
}

#[derive(catga::Past, Deserialize)]
#[past(name = "invoice.pay", version = 1)]
struct PayEuros {
    euros: u64,
}

#[derive(catga::Past, Deserialize)]
#[past(name = "invoice.pay", version = 1)]
struct PaidEuros(u64);

impl From<PayEuros> for versioned::Pay {
    fn from(past: PayEuros) -> Self {
        Self { cents: past.euros * 100 }
    }
}

impl From<PaidEuros> for u64 {
    fn from(past: PaidEuros) -> Self {
        past.0 * 100
    }
}

#[test]
fn answer_of_a_release_without_past_schemas_is_read_by_one_that_has_them() {
    catga_testkit::run(5, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, Catga::builder().service(|_| unversioned::Invoices)).await;
        let newer = cluster.start(1, Catga::builder().service(|_| versioned::Invoices)).await;
        for _ in 0..2 {
            versioned::pay_under_keys(&newer).await;
            unversioned::pay_under_keys(&leader).await;
        }
        assert_eq!(payments(&leader).await, 1);
    });
}

#[test]
fn answer_of_the_same_version_is_read_although_a_past_schema_decodes_its_command() {
    catga_testkit::run(5, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let leader = cluster.start(0, Catga::builder().service(|_| unversioned::Invoices)).await;
        let newer = cluster.start(1, Catga::builder().service(|_| extended::Invoices)).await;
        unversioned::pay_under_keys(&leader).await;
        extended::pay_under_keys(&newer).await;
        assert_eq!(payments(&leader).await, 1);
    });
}

/// Defines a release of a command that is always rejected with a field.
macro_rules! limits {
    ($name:ident $($options:tt)*) => {
        mod $name {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "limit.raise", error = Declined $($options)*)]
            pub(super) struct Raise {}

            pub(super) struct Limits;

            #[service]
            impl Limits {
                async fn raise(&self, _cmd: Raise, _tx: &mut Tx) -> Answer<(), Declined> {
                    Err(Declined::Limit(900).into())
                }
            }
        }
    };
}

limits!(limited, version = 2);
limits!(raised, version = 3);
limits!(retired, version = 3, retired_error = ["limit"]);

#[test]
fn a_version_that_cannot_read_a_stored_rejection_is_refused_until_it_is_retired() {
    catga_testkit::run(6, async |host| {
        let builder = || Catga::builder().host(host.clone()).data_dir("/data");
        let node = builder().service(|_| limited::Limits).start().await.expect("it starts");
        let rejected = node.send(limited::Raise {}).key("k").await;
        assert_eq!(rejected, Err(Failure::Domain(Declined::Limit(900))));
        node.shutdown().await;

        let started = builder().service(|_| raised::Limits).start().await;
        let why = started.map(drop).expect_err("refused").to_string();
        assert!(why.contains("`#[command(retired_error = [\"limit\"])]`"), "{why}");
        builder().service(|_| retired::Limits).start().await.expect("it starts").shutdown().await;
    });
}
