//! Generates the follow-up of a subscriber from its option `or_else`.

use proc_macro2::{Group, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{Expr, Type};

use crate::service::Block;

/// The constant `Subscriber::OR_ELSE`, which sends the command that `make` returns for an `event`.
pub(super) fn constant(block: &Block, event: &Type, make: &Expr) -> TokenStream {
    let Block { root, service, .. } = block;
    let make = with_service(make.to_token_stream(), service);
    // The bound gives a closure the type of its parameter, and lets the compiler explain a wrong expression.
    quote! {
        const OR_ELSE: ::core::option::Option<fn(&#event, &mut #root::Tx)> =
            ::core::option::Option::Some(|__event, __tx| {
                fn __or_else<__Event, __FollowUp: #root::Command>(
                    event: &__Event,
                    make: impl ::core::ops::Fn(&__Event) -> __FollowUp,
                ) -> __FollowUp {
                    make(event)
                }
                __tx.send(__or_else::<#event, _>(__event, #make));
            });
    }
}

/// Replaces `Self`, which would name the generated type, with `service`.
fn with_service(tokens: TokenStream, service: &Type) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(name) if name == "Self" => quote!(<#service>),
        TokenTree::Group(group) => {
            let mut replaced = Group::new(group.delimiter(), with_service(group.stream(), service));
            replaced.set_span(group.span());
            replaced.into_token_stream()
        }
        other => other.into_token_stream(),
    };
    tokens.into_iter().map(replace).collect()
}
