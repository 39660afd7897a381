//! The rules for conditions on the names of events.

use catga_engine::EVENT_CONDITIONS;
use catga_vocabulary::NewEvent;

use super::*;
use crate::support::quiet_since;

fn named(sequence: u64, name: &str) -> Effect {
    let event = NewEvent { name: name.to_owned().into(), ..event("x", &[]) };
    Effect { events: vec![event], ..effect(sequence) }
}

fn activate(bench: &mut Bench, sequence: u64) {
    let directive = Some(Directive::RaiseEngine { to: EVENT_CONDITIONS });
    let effects = vec![Effect { directive, ..effect(sequence) }];
    bench.entry(&Entry { engine: EVENT_CONDITIONS, effects, ..Entry::default() });
    assert_eq!(bench.engine.version(), EVENT_CONDITIONS);
}

#[test]
fn events_before_the_activation_count_as_of_the_activation() {
    let mut bench = Bench::open(small());
    assert_eq!(bench.one(named(1, "placed")), counted(2));
    assert_eq!(bench.one(under(2, quiet_since(2, &["placed"]))), conflict(0, 0));

    activate(&mut bench, 2);
    assert_eq!(bench.one(under(3, quiet_since(2, &["placed"]))), conflict(0, 3));
    assert_eq!(bench.one(under(3, quiet_since(3, &["placed"]))), counted(4));
    // A second directive changes nothing.
    activate(&mut bench, 4);
    assert_eq!(bench.one(under(5, quiet_since(3, &["placed"]))), counted(6));
}

#[test]
fn only_an_event_with_one_of_the_names_conflicts_also_after_a_checkpoint() {
    let mut bench = Bench::open(small());
    activate(&mut bench, 1);
    // These entries have the first version, as one has that was proposed before the activation was applied.
    assert_eq!(bench.all(vec![named(2, "placed"), named(3, "paid")]), [counted(3), counted(4)]);
    bench.engine = Engine::restore(&bench.engine.checkpoint(), small()).expect("our own bytes");

    assert_eq!(bench.one(under(4, quiet_since(2, &["placed"]))), conflict(0, 3));
    assert_eq!(bench.one(under(4, quiet_since(3, &["placed", "paid"]))), conflict(0, 4));
    assert_eq!(bench.one(under(4, quiet_since(3, &[]))), conflict(0, 4));
    assert_eq!(bench.one(under(4, quiet_since(3, &["placed", "shipped"]))), counted(5));
}

#[test]
fn a_name_that_does_not_fit_counts_for_all_unknown_names() {
    let mut bench = Bench::open(small());
    activate(&mut bench, 1);
    bench.all((2..5000).map(|number| named(number, &format!("imported-{number}"))).collect());

    assert_eq!(bench.one(under(5000, quiet_since(4999, &["imported-4999"]))), conflict(0, 5000));
    assert_eq!(bench.one(under(5000, quiet_since(3, &["imported-2"]))), counted(5001));
}
