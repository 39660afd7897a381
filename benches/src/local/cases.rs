use std::hint::black_box;
use std::rc::Rc;

use tokio::runtime::Runtime;

use super::mediator::Mediator;
use super::work;
use crate::allocations::{Cost, measured};

/// Runs a number of operations and measures them, with allocations on request.
pub(super) type Batch = Box<dyn FnMut(u64, bool) -> Cost>;

/// A case with the number of calls per operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) calls: u64,
}

const fn case(name: &'static str, calls: u64) -> Case {
    Case { name, calls }
}

/// All cases, in table order.
pub(super) const CASES: [Case; 12] = [
    case("core/command", 1),
    case("core/query", 1),
    case("core/event", 1),
    case("core/command-x100", 100),
    case("core/event-x100", 100),
    case("business/create", 1),
    case("business/pay", 1),
    case("business/get", 1),
    case("business/event", 1),
    case("business/flow", 1),
    case("business/shop", 1),
    case("business/create-x10", 10),
];

/// The cases of a subject, in the order of [`CASES`].
pub(super) fn batches<M: Mediator>(runtime: &Rc<Runtime>, mediator: M) -> Vec<Batch> {
    let run = Run { runtime: runtime.clone(), mediator: Rc::new(mediator) };
    vec![
        run.prepared(1, work::a_command, async |m, command| {
            black_box(m.command(command).await);
        }),
        run.prepared(1, work::a_query, async |m, query| {
            black_box(m.query(query).await);
        }),
        run.prepared(1, work::an_event, async |m, event| m.event(event).await),
        run.prepared(100, work::a_command, async |m, command| {
            black_box(m.command(command).await);
        }),
        run.prepared(100, work::an_event, async |m, event| m.event(event).await),
        run.fresh(async |m| {
            black_box(m.create(work::an_order()).await);
        }),
        run.fresh(async |m| {
            black_box(m.pay(work::a_payment()).await);
        }),
        run.fresh(async |m| {
            black_box(m.get(work::a_get()).await);
        }),
        run.fresh(async |m| m.order_created(work::created(black_box(ORDER))).await),
        run.fresh(async |m| {
            let created = m.create(work::an_order()).await;
            m.order_created(work::created(created.order_id)).await;
        }),
        run.fresh(shop),
        run.fresh(async |m| {
            black_box(m.create_ten().await);
        }),
    ]
}

const ORDER: catga::Uuid = catga::Uuid::from_u128(789);

/// Creates, pays and gets an order, with checks.
async fn shop<M: Mediator>(mediator: &M) {
    let created = mediator.create(work::an_order()).await;
    assert_eq!(created.status, "Created");
    let paid = mediator.pay(work::a_payment()).await;
    assert_eq!(paid.transaction.len(), 16);
    let order = mediator.get(work::a_get()).await;
    assert_eq!(order.order_id, 789);
}

/// A subject with its runtime.
pub(super) struct Run<M> {
    pub(super) runtime: Rc<Runtime>,
    pub(super) mediator: Rc<M>,
}

impl<M: Mediator> Run<M> {
    /// Runs calls with prepared messages, `calls` per operation.
    pub(super) fn prepared<T: 'static>(
        &self,
        calls: u64,
        make: fn() -> T,
        call: impl AsyncFn(&M, T) + 'static,
    ) -> Batch {
        let (runtime, mediator) = (self.runtime.clone(), self.mediator.clone());
        Box::new(move |ops, count| {
            let messages: Vec<T> = (0..ops * calls).map(|_| make()).collect();
            measured(count, || {
                runtime.block_on(async {
                    for message in messages {
                        call(&mediator, message).await;
                    }
                });
            })
        })
    }

    /// Runs calls that create their messages.
    pub(super) fn fresh(&self, call: impl AsyncFn(&M) + 'static) -> Batch {
        let (runtime, mediator) = (self.runtime.clone(), self.mediator.clone());
        Box::new(move |ops, count| {
            measured(count, || {
                runtime.block_on(async {
                    for _ in 0..ops {
                        call(&mediator).await;
                    }
                });
            })
        })
    }
}
