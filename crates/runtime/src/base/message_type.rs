//! Pairs the declared name of a message with its Rust type, so that a node can detect two types with the same name.

use std::any::{TypeId, type_name};

use catga_vocabulary::Message;

/// A message's name with its Rust type. Within one node, no two message types may have the same name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageType {
    /// The name that the program has declared, under which the message is stored.
    pub(crate) name: &'static str,
    pub(crate) id: TypeId,
    /// The full name of the Rust type, such as `shop::orders::PlaceOrder`.
    pub(crate) rust_name: &'static str,
}

impl MessageType {
    pub(crate) fn of<M: Message>() -> Self {
        Self { name: M::NAME, id: TypeId::of::<M>(), rust_name: type_name::<M>() }
    }
}

/// Strips the module path and the generic arguments from the name of a type: `shop::v2::Page<u32>` becomes `Page`.
///
/// A program may declare the same type in several modules. Callers treat two types with the same short name as one
/// type.
pub(crate) fn without_path(rust_name: &str) -> Option<&str> {
    rust_name.split('<').next()?.rsplit("::").next()
}
