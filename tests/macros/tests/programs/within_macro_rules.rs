//! Folds whose types are arguments of a declarative macro.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "counted", stream = Counter, key = id)]
struct Counted {
    id: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(u64);

macro_rules! counts {
    ($attribute:ident, $state:ident, $($meta:tt)*) => {
        #[$attribute(name = "counter")]
        impl $state {
            fn counted(&mut self, _event: &Counted, meta: $($meta)*) {
                self.0 = meta.version;
            }
        }
    };
}

#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

counts!(aggregate, Counter, &EventMeta);
counts!(projection, Total, &EventMeta);

#[test]
fn folds_compile() {
    assert_eq!((Counter::default().0, Total::default().0), (0, 0));
}
