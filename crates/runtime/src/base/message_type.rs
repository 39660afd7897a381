use std::any::{TypeId, type_name};

use catga_core::Message;

/// A message's name with its Rust type. No two types of a node may have one name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageType {
    pub(crate) name: &'static str,
    pub(crate) id: TypeId,
    pub(crate) rust_name: &'static str,
}

impl MessageType {
    pub(crate) fn of<M: Message>() -> Self {
        Self { name: M::NAME, id: TypeId::of::<M>(), rust_name: type_name::<M>() }
    }
}

/// The part of a Rust name that the copies of a type in several modules have in common.
pub(crate) fn without_path(rust_name: &str) -> Option<&str> {
    rust_name.split('<').next()?.rsplit("::").next()
}
