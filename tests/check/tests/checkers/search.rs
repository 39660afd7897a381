//! Compares the linearizability search with brute force.

#![allow(clippy::print_stdout, reason = "prints how long searches take")]

use std::time::Instant;

use catga_check::{Model, OrderAnswer, OrderCall, OrderModel, Search, Status, TimedCall, search};
use fastrand::Rng;
use proptest::prelude::*;

/// A register with compare-and-swap.
struct Register;

#[derive(Clone, Copy, Debug)]
enum Call {
    Write(u8),
    Read,
    Swap(u8, u8),
}

/// The value read, or whether the swap succeeded.
type Answer = u8;

impl Model for Register {
    const ONCE: bool = false;

    type State = u8;
    type Call = Call;
    type Answer = Answer;

    fn begin(&self) -> u8 {
        0
    }

    fn step(&self, state: &u8, call: &Call, answer: Option<&Answer>) -> Option<u8> {
        let (after, said) = match *call {
            Call::Write(value) => (value, 0),
            Call::Read => (*state, *state),
            Call::Swap(from, to) if *state == from => (to, 1),
            Call::Swap(..) => (*state, 0),
        };
        answer.is_none_or(|answer| *answer == said).then_some(after)
    }

    fn only_reads(&self, call: &Call, answer: &Answer) -> bool {
        matches!((call, answer), (Call::Read, _) | (Call::Swap(..), 0))
    }
}

/// Tries every order of the calls.
fn brute<M: Model>(model: &M, calls: &[TimedCall<M::Call, M::Answer>]) -> bool {
    fn go<M: Model>(
        model: &M,
        calls: &[TimedCall<M::Call, M::Answer>],
        placed: u32,
        state: &M::State,
    ) -> bool {
        let open = |index: &usize| placed & 1 << index == 0;
        let rest: Vec<_> = (0..calls.len()).filter(open).collect();
        let must = rest.iter().filter_map(|index| calls[*index].answered.as_ref());
        let Some(first_return) = must.map(|(at, _)| *at).min() else { return true };
        rest.iter().any(|index| {
            let one = &calls[*index];
            let answer = one.answered.as_ref().map(|(_, answer)| answer);
            // A call may only come next if no other one returned before its invocation.
            one.invoked <= first_return
                && model
                    .step(state, &one.call, answer)
                    .is_some_and(|after| go(model, calls, placed | 1 << index, &after))
        })
    }
    go(model, calls, 0, &model.begin())
}

fn call() -> impl Strategy<Value = Call> {
    prop_oneof![
        (0..3u8).prop_map(Call::Write),
        Just(Call::Read),
        (0..3u8, 0..3u8).prop_map(|(from, to)| Call::Swap(from, to)),
    ]
}

fn order_call() -> impl Strategy<Value = OrderCall> {
    prop_oneof![
        proptest::option::of(0..1u32).prop_map(OrderCall::Create),
        proptest::option::of(1..3u32).prop_map(OrderCall::Cancel),
        Just(OrderCall::Get),
    ]
}

fn order_answer() -> impl Strategy<Value = OrderAnswer> {
    prop_oneof![
        3 => (0..2u32, prop_oneof![Just(Status::Created), Just(Status::Cancelled)])
            .prop_map(|(details, status)| OrderAnswer::Order(details, status)),
        1 => Just(OrderAnswer::NotFound),
        1 => Just(OrderAnswer::AlreadyCancelled),
    ]
}

fn calls<C: std::fmt::Debug, A: std::fmt::Debug>(
    call: impl Strategy<Value = C>,
    answer: impl Strategy<Value = A>,
) -> impl Strategy<Value = Vec<TimedCall<C, A>>> {
    let one = (0..12u64, 0..6u64, call, proptest::option::weighted(0.8, answer)).prop_map(
        |(invoked, took, call, answer)| TimedCall {
            invoked,
            answered: answer.map(|answer| (invoked + took, answer)),
            call,
        },
    );
    proptest::collection::vec(one, 0..7)
}

/// Checks that the search finds a linearization exactly if there is one, and that it is valid.
/// Returns whether there is one.
fn agrees<M: Model>(
    model: &M,
    calls: &[TimedCall<M::Call, M::Answer>],
) -> Result<bool, TestCaseError> {
    let expected = brute(model, calls);
    match search(model, calls, 1_000_000) {
        Search::Linearizable(order) => {
            prop_assert!(expected);
            let mut state = model.begin();
            for (place, index) in order.iter().enumerate() {
                let answer = calls[*index].answered.as_ref().map(|(_, answer)| answer);
                state = model
                    .step(&state, &calls[*index].call, answer)
                    .expect("the linearization is valid");
                let earlier = |later: &usize| {
                    calls[*later]
                        .answered
                        .as_ref()
                        .is_some_and(|(at, _)| *at < calls[*index].invoked)
                };
                prop_assert!(!order[place..].iter().any(earlier));
            }
            let answered = (0..calls.len()).filter(|index| calls[*index].answered.is_some());
            prop_assert!(answered.into_iter().all(|index| order.contains(&index)));
        }
        Search::NotLinearizable { .. } => prop_assert!(!expected),
        Search::LimitExceeded => prop_assert!(false, "small histories must be decided"),
    }
    Ok(expected)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn search_agrees_with_brute_force_on_a_register(calls in calls(call(), 0..3u8)) {
        agrees(&Register, &calls)?;
    }

    #[test]
    fn search_agrees_with_brute_force_on_an_order(calls in calls(order_call(), order_answer())) {
        agrees(&OrderModel, &calls)?;
    }
}

/// Generates a linearizable history with `at_once` concurrent calls. One in `doubt` responses is
/// lost, and calls without a possible response are dropped.
fn history<M: Model>(
    model: &M,
    rng: &mut Rng,
    (count, at_once, doubt): (usize, usize, usize),
    call: impl Fn(&mut Rng) -> M::Call,
    answers: &[M::Answer],
) -> Vec<TimedCall<M::Call, M::Answer>>
where
    M::Call: Copy,
    M::Answer: Copy,
{
    let (mut state, mut clock, mut calls) = (model.begin(), 0, Vec::new());
    let mut in_flight: Vec<(u64, M::Call, Option<M::Answer>)> = Vec::new();
    while calls.len() < count {
        clock += 1;
        if in_flight.len() < at_once {
            in_flight.push((clock, call(rng), None));
            continue;
        }
        let at = rng.usize(..in_flight.len());
        let (invoked, call, answer) = in_flight[at];
        if answer.is_some() {
            let answered = answer.filter(|_| rng.usize(..doubt) > 0).map(|it| (clock, it));
            calls.push(TimedCall { invoked, answered, call });
            in_flight.swap_remove(at);
            continue;
        }
        let fits = |answer: &&M::Answer| model.step(&state, &call, Some(answer)).is_some();
        in_flight[at].2 = answers.iter().find(fits).copied();
        match in_flight[at].2 {
            Some(answer) => state = model.step(&state, &call, Some(&answer)).expect("it fits"),
            None => drop(in_flight.swap_remove(at)),
        }
    }
    // Calls in flight at the end get no response.
    let rest = in_flight.into_iter();
    calls.extend(rest.map(|(invoked, call, _)| TimedCall { invoked, answered: None, call }));
    calls
}

fn register(rng: &mut Rng, count: usize, at_once: usize) -> Vec<TimedCall<Call, Answer>> {
    let call = |rng: &mut Rng| match rng.u8(..3) {
        0 => Call::Write(rng.u8(..5)),
        1 => Call::Read,
        _ => Call::Swap(rng.u8(..5), rng.u8(..5)),
    };
    history(&Register, rng, (count, at_once, usize::MAX), call, &[0, 1, 2, 3, 4])
}

fn order(rng: &mut Rng, count: usize, at_once: usize) -> Vec<TimedCall<OrderCall, OrderAnswer>> {
    let call = |rng: &mut Rng| match rng.u16(..1_000) {
        0..100 => OrderCall::Create(Some(0)),
        100..500 => OrderCall::Cancel((rng.u8(..20) == 0).then(|| rng.u32(1..9))),
        _ => OrderCall::Get,
    };
    let answers = [
        OrderAnswer::Order(0, Status::Created),
        OrderAnswer::Order(0, Status::Cancelled),
        OrderAnswer::NotFound,
        OrderAnswer::AlreadyCancelled,
    ];
    history(&OrderModel, rng, (count, at_once, 10), call, &answers)
}

/// Times a search of a linearizable history and of the same one with a wrong last answer to
/// `is_read`.
fn timed<M: Model>(
    name: &str,
    model: &M,
    mut calls: Vec<TimedCall<M::Call, M::Answer>>,
    is_read: impl Fn(&M::Call) -> bool,
    anomaly: M::Answer,
) where
    M::Answer: Copy,
{
    let since = Instant::now();
    let found = search(model, &calls, 4_000_000);
    println!("{name}, {} operations, 8 at once: {:?}", calls.len(), since.elapsed());
    assert!(matches!(found, Search::Linearizable(_)), "{found:?}");
    let answered = calls.iter_mut().rev().filter(|one| is_read(&one.call));
    let last = answered.filter_map(|one| one.answered.as_mut()).next().expect("there is a read");
    last.1 = anomaly;
    let since = Instant::now();
    let found = search(model, &calls, 4_000_000);
    println!("{name} with a wrong answer: {:?}", since.elapsed());
    assert!(matches!(found, Search::NotLinearizable { .. }), "{found:?}");
}

/// Histories that are almost linearizable are the hardest, so half of them get one wrong answer.
#[test]
fn search_agrees_with_brute_force_on_almost_linearizable_histories() {
    let mut rng = Rng::with_seed(7);
    let mut explained = [0, 0];
    for round in 0..20_000 {
        let anomaly = round % 2 == 1;
        let mut calls = register(&mut rng, 5, 4);
        if anomaly {
            let at = rng.usize(..calls.len());
            calls[at].answered = calls[at].answered.map(|(time, _)| (time, rng.u8(..5)));
        }
        explained[usize::from(anomaly)] += u32::from(agrees(&Register, &calls).expect("agreed"));
        let mut calls = order(&mut rng, 5, 4);
        if anomaly {
            let (at, other) = (rng.usize(..calls.len()), rng.usize(..calls.len()));
            let answer = calls[other].answered.map(|(_, answer)| answer);
            calls[at].answered = calls[at].answered.and_then(|(time, _)| Some((time, answer?)));
        }
        explained[usize::from(anomaly)] += u32::from(agrees(&OrderModel, &calls).expect("agreed"));
    }
    println!(
        "linearizable: {} of 20,000 correct histories, {} of 20,000 changed ones",
        explained[0], explained[1]
    );
    assert!(explained[0] == 20_000 && (2_000..18_000).contains(&explained[1]), "{explained:?}");
}

#[test]
fn search_decides_a_thousand_operations_of_eight_clients() {
    let mut rng = Rng::with_seed(8);
    for _ in 0..3 {
        let calls = register(&mut rng, 1_000, 8);
        timed("a register", &Register, calls, |call| matches!(call, Call::Read), 77);
        let calls = order(&mut rng, 1_000, 8);
        let anomaly = OrderAnswer::Order(1, Status::Created);
        timed("an order", &OrderModel, calls, |call| *call == OrderCall::Get, anomaly);
    }
}

#[test]
fn search_stops_at_its_limit() {
    let calls = register(&mut Rng::with_seed(1), 200, 8);
    assert_eq!(search(&Register, &calls, 50), Search::LimitExceeded);
}
