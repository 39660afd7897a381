//! Checks what the signatures of handlers and subscribers have in common.

use syn::spanned::Spanned;
use syn::{ImplItemFn, ReceiverKind, Type};

use super::Block;
use crate::syntax::block::check_not_generic;
use crate::syntax::errors::Errors;

/// Reports methods that are generic, not async or without `&self`.
pub(super) fn check_method(block: &Block, method: &ImplItemFn, errors: &mut Errors) -> bool {
    let signature = &method.sig;
    let name = &signature.ident;
    let mut fine = check_not_generic(signature, errors);
    match signature.receiver() {
        None => {
            errors.at(
                name.span(),
                format!(
                    "each method of a `#[service]` block is a handler or a subscriber: take \
                     `&self` first, or move `{name}` to an ordinary `impl {}` block",
                    block.name
                ),
            );
            fine = false;
        }
        Some(receiver) if !is_shared(&receiver.kind) => {
            errors.on(receiver, "take `&self`: a service serves many calls at once");
            fine = false;
        }
        Some(_) => {}
    }
    if signature.asyncness.is_none() {
        errors.at(
            signature.fn_token.span(),
            format!(
                "write `async fn {name}`: each method of a `#[service]` block is a handler or a \
                 subscriber; or move it to an ordinary `impl {}` block",
                block.name
            ),
        );
        fine = false;
    }
    fine
}

fn is_shared(receiver: &ReceiverKind) -> bool {
    matches!(receiver, ReceiverKind::Reference(_, _, None))
}

/// True for `&mut T`.
pub(super) fn is_exclusive(ty: &Type) -> bool {
    matches!(ty, Type::Reference(reference) if reference.mutability.is_some())
}
