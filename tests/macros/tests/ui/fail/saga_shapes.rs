#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

struct Exclusive;

#[service]
impl Exclusive {
    async fn create(&self, _cmd: CreateOrder, _saga: &mut Saga) -> Answer<Order, OrderError> {
        Err(Fault::internal("unused").into())
    }
}

struct Reading;

#[service]
impl Reading {
    async fn get(&self, _query: GetOrder, _saga: &Saga) -> Answer<Order, OrderError> {
        Err(Fault::internal("unused").into())
    }
}

fn main() {}
