//! Releases whose folds have the same source.

use std::collections::{BTreeSet, HashSet};

use super::*;

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Price {
    Cents(u32),
    Points(u32),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Label {
    Number(u32),
    Text(String),
}

thread_local! {
    /// True once a fold has got a history that never happened.
    static INVENTED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

macro_rules! releases {
    ($($name:ident($state:ty) = $step:expr;)*) => {$(
        #[derive(Debug, Default, Serialize, Deserialize)]
        struct $name($state);

        impl $name {
            const STEP: fn(&mut $state, u64) = $step;
        }

        #[projection(name = "coins")]
        impl $name {
            fn filled(&mut self, _event: &Filled, meta: &catga::EventMeta) { Self::STEP(&mut self.0, meta.version); }
        }
    )*};
}

releases! {
    Set(BTreeSet<u64>) = |it, _| it.extend([1]);
    List(Vec<u64>) = |it, _| it.extend([1]);
    Doubled(Vec<u64>) = |it, _| it.extend([2]);
    Prices(Vec<Price>) = |it, _| it.push(Price::Points(2));
    Labels(Vec<Label>) = |it, _| it.push(Label::Number(2));
    Unordered(String) = |it, _| it.extend(HashSet::from(['a', 'b']));
    Strict(u64) = |it, version| { *it += 1; INVENTED.set(INVENTED.get() || *it + 1 != version) };
}

#[test]
fn another_type_of_a_field_or_another_called_function_rebuilds_a_projection() {
    run(1, async |host| {
        host.set_build_id(1);
        release::<Set>(&host, &[Create, Fill(3)], |_| 0).await;
        host.set_build_id(2);
        assert_eq!(release::<List>(&host, &[], |it| it.0.iter().sum()).await, (3, vec![]));
        host.set_build_id(3);
        assert_eq!(release::<Doubled>(&host, &[], |it| it.0.iter().sum()).await, (6, vec![]));
    });
}

#[test]
fn a_checkpoint_that_confuses_untagged_variants_is_rebuilt() {
    run(1, async |host| {
        let points = |it: &Prices| matches!(it.0[..], [Price::Points(_)]).into();
        release(&host, &[Create, Fill(1)], points).await;
        assert_eq!(release(&host, &[], points).await, (1, vec![]));
    });
}

#[test]
fn unchanged_folds_are_not_doubted() {
    fn check<P: Projection>(ops: &'static [Op]) {
        run(1, async |host| {
            for ops in [ops, &[], &[], &[]] {
                assert_eq!(release::<P>(&host, ops, |_| 0).await, (0, vec![]));
            }
        });
    }
    check::<Labels>(&[Create, Fill(2), BeginAgain, Fill(20)]);
    check::<Unordered>(&[Create, Fill(2), BeginAgain, Fill(20)]);
    check::<Strict>(&[Create, Fill(20), End]);
    assert!(!INVENTED.get());
}
