//! A program of wallets, of which each release replaces some declarations.
//!
//! Its handler and its fold go through JSON, so that they compile with any fields. Each fill brings 550 cents, and 5
//! more if the event has a `tip`.

use catga::prelude::*;
use futures_util::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use serde_json::json;

/// Fills a wallet under an idempotency key, and returns its balance. The error is `None` for a rejection.
pub(super) type Fill = for<'a> fn(
    &'a Node,
    u32,
    &'static str,
) -> LocalBoxFuture<'a, Result<u64, Option<catga::FaultCode>>>;

pub(super) fn filled<E: DeserializeOwned>(owner: u32) -> E {
    let all =
        json!({ "owner": owner, "cents": 500, "bonus": 50, "via": "Card", "tip": 5, "total": 550 });
    serde_json::from_value(all).expect("it has the fields of each release")
}

pub(super) fn amount(event: &impl Serialize) -> u64 {
    let fields = serde_json::to_value(event).expect("JSON");
    ["cents", "bonus", "extra", "tip", "total"]
        .iter()
        .filter_map(|name| fields[name].as_u64())
        .sum()
}

pub(super) fn balance<R: DeserializeOwned>(cents: u64) -> R {
    let all = json!({ "cents": cents, "currency": "EUR", "unit": "EUR", "fills": 1 });
    serde_json::from_value(all).expect("it has the fields of each release")
}

/// Stores each kind of value of the first release. The wallet 1 gets 550 cents under the key `first`.
pub(super) async fn store_data(node: &Node) {
    assert_eq!(first::fill(node, 1, "first").await, Ok(550));
    assert_eq!(first::fill(node, 0, "rejected").await, Err(None));
    node.publish(first::Frozen { owner: 9 }).await.expect("recorded");
    node.publish(first::Issued { code: 1 }).await.expect("recorded");
}

/// Declares a release as a module. Each further argument replaces the part of the first release with that name.
macro_rules! release {
    ($name:ident $(; $part:ident $with:tt)*) => {
        release!(@ $name [$($part $with)*]
            { name = "wallet.filled", stream = Wallet, key = owner }
            { pub owner: u32, cents: u64, bonus: Option<u64>, via: Via }
            { Card, Cash }
            { "wallet" }
            { fn frozen(&mut self, _event: &Frozen) {} }
            {
                #[derive(Event, Serialize, Deserialize)]
                #[event(name = "wallet.frozen", stream = Wallet, key = owner)]
                pub struct Frozen { pub owner: u32 }
            }
            { coupon!("coupon", "coupon.issued"); }
            {}
            { cents: u64, currency: Option<String> }
            { #[error("no owner")] NoOwner, #[error("full")] Full }
            {}
            {}
        );
    };
    (@ $name:ident [event $with:tt $($parts:tt)*] $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $with $($after)*);
    };
    (@ $name:ident [fields $with:tt $($parts:tt)*] $a:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $with $($after)*);
    };
    (@ $name:ident [via $with:tt $($parts:tt)*] $a:tt $b:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $with $($after)*);
    };
    (@ $name:ident [aggregate $with:tt $($parts:tt)*] $a:tt $b:tt $c:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $with $($after)*);
    };
    (@ $name:ident [folds $with:tt $($parts:tt)*] $a:tt $b:tt $c:tt $d:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $with $($after)*);
    };
    (@ $name:ident [frozen $with:tt $($parts:tt)*] $a:tt $b:tt $c:tt $d:tt $e:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $with $($after)*);
    };
    (@ $name:ident [coupon $with:tt $($parts:tt)*] $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $with $($after)*);
    };
    (@ $name:ident [command $with:tt $($parts:tt)*]
        $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $g:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $g $with $($after)*);
    };
    (@ $name:ident [reply $with:tt $($parts:tt)*]
        $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $g:tt $h:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $g $h $with $($after)*);
    };
    (@ $name:ident [rejections $with:tt $($parts:tt)*]
        $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $g:tt $h:tt $i:tt $_old:tt $($after:tt)*) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $g $h $i $with $($after)*);
    };
    (@ $name:ident [items $with:tt $($parts:tt)*]
        $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $g:tt $h:tt $i:tt $j:tt $_old:tt $l:tt) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $g $h $i $j $with $l);
    };
    (@ $name:ident [builder $with:tt $($parts:tt)*]
        $a:tt $b:tt $c:tt $d:tt $e:tt $f:tt $g:tt $h:tt $i:tt $j:tt $k:tt $_old:tt) => {
        release!(@ $name [$($parts)*] $a $b $c $d $e $f $g $h $i $j $k $with);
    };
    (@ $name:ident [] { $($event:tt)* } $fields:tt $via:tt { $aggregate:tt } { $($folds:tt)* } { $($frozen:tt)* }
        { $($coupon:tt)* } { $($command:tt)* } $reply:tt $rejections:tt { $($items:tt)* } { $($builder:tt)* }) => {
        #[allow(dead_code, unreachable_pub, unused_macros, reason = "each release uses other parts")]
        pub mod $name {
            use catga::prelude::*;

            use $crate::command::releases::refactorings::wallets::{amount, balance, filled};

            #[derive(Event, Serialize, Deserialize)]
            #[event($($event)*)]
            pub struct Filled $fields

            #[derive(Serialize, Deserialize)]
            enum Via $via

            #[derive(Clone, Default)]
            pub struct Wallet(u64);

            #[aggregate(name = $aggregate)]
            impl Wallet {
                fn filled(&mut self, event: &Filled) {
                    self.0 += amount(event);
                }

                $($folds)*
            }

            $($frozen)*
            $($coupon)*
            $($items)*

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "wallet.fill", reply = Balance, error = Rejected, $($command)*)]
            struct Fill {
                owner: u32,
            }

            #[derive(Serialize, Deserialize)]
            struct Balance $reply

            #[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
            enum Rejected $rejections

            struct Wallets;

            #[service]
            impl Wallets {
                async fn fill(&self, cmd: Fill, tx: &mut Tx) -> Answer<Balance, Rejected> {
                    if cmd.owner == 0 {
                        return Err(serde_json::from_str::<Rejected>("\"NoOwner\"").expect("a variant").into());
                    }
                    let event: Filled = filled(cmd.owner);
                    Ok(balance(tx.open::<Wallet>(&cmd.owner).await?.emit(event)?.0))
                }
            }

            pub fn builder() -> catga::Builder {
                Catga::builder().types_of_module(module_path!()).service(|_| Wallets) $($builder)*
            }

            pub fn fill<'a>(
                node: &'a Node,
                owner: u32,
                key: &'static str,
            ) -> futures_util::future::LocalBoxFuture<'a, Result<u64, Option<catga::FaultCode>>> {
                Box::pin(async move {
                    match node.send(Fill { owner }).key(key).await {
                        Ok(balance) => Ok(balance.cents),
                        Err(failure) => Err(failure.fault().map(Fault::code)),
                    }
                })
            }
        }
    };
}

/// Declares a second aggregate with its event.
macro_rules! coupon {
    ($aggregate:tt, $event:tt) => {
        #[derive(Event, Serialize, Deserialize)]
        #[event(name = $event, stream = Coupon, key = code)]
        pub struct Issued {
            pub code: u32,
        }

        #[derive(Clone, Default)]
        pub struct Coupon;

        #[aggregate(name = $aggregate)]
        impl Coupon {
            fn issued(&mut self, _event: &Issued) {}
        }
    };
}

/// Declares the event of the first release as a past schema of one that has only the `total`.
macro_rules! past_filled {
    () => {
        #[derive(catga::Past, Deserialize)]
        #[past(name = "wallet.filled", version = 1, retired = ["via"])]
        struct FilledV1 {
            owner: u32,
            cents: u64,
            bonus: Option<u64>,
        }

        impl From<FilledV1> for Filled {
            fn from(past: FilledV1) -> Self {
                Self { owner: past.owner, total: past.cents + past.bonus.unwrap_or(0) }
            }
        }
    };
}

release!(first);
