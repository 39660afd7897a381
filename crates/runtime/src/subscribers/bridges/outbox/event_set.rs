//! Lets a program name several event types at once, as a tuple: `outbox.events::<(Placed, Shipped)>()`.

use catga_vocabulary::{EventVisitor, StreamEvent, StreamPlace};

use crate::Outbox;

/// A tuple of up to twelve types of recorded events, for [`Outbox::events`], imports and exports.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a tuple of recorded events",
    note = "use `.event::<E>()` for one event; an ephemeral event cannot be published"
)]
pub trait EventSet {
    /// Adds each type to `outbox`.
    fn add_to(outbox: Outbox) -> Outbox;

    /// Passes each type to `visitor`.
    #[doc(hidden)]
    fn visit(visitor: &mut impl EventVisitor) {
        let _ = visitor;
    }
}

/// Implements [`EventSet`] for the tuple of all given type parameters, and then for each shorter tuple.
macro_rules! event_sets {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: StreamEvent, $($rest: StreamEvent),*> EventSet for ($first, $($rest,)*) {
            fn add_to(outbox: Outbox) -> Outbox {
                outbox.event::<$first>()$(.event::<$rest>())*
            }

            fn visit(visitor: &mut impl EventVisitor) {
                visitor.visit::<$first>(StreamPlace::Any);
                $(visitor.visit::<$rest>(StreamPlace::Any);)*
            }
        }
        event_sets!($($rest)*);
    };
}

event_sets!(A B C D E F G H I J K L);
