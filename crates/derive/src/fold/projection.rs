//! `#[projection]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{LitBool, LitInt, LitStr, Type};

use crate::fold::source::proof_constants;
use crate::fold::{FoldKind, arms, assertion, event_names, steps, visits};
use crate::syntax::block;
use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, or_default, stored_name, value, version};

const FOLD: FoldKind =
    FoldKind { attribute: "projection", can_construct: false, returns_rows: false };

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut block = match block::parse(FOLD.attribute, item) {
        Ok(block) => block,
        Err(tokens) => return tokens,
    };
    let mut errors = Errors::default();
    let mut name: Option<LitStr> = None;
    let mut number: Option<LitInt> = None;
    let mut has_checkpoints = true;
    let mut needs_forgotten = true;
    let mut accept: Option<LitStr> = None;
    let mut attribute = Options::new(
        FOLD.attribute,
        &["name", "version", "checkpoint", "needs_forgotten", "accept"],
    );
    attribute.read(options, &mut errors, |option, input| {
        match option.to_string().as_str() {
            "name" => name = Some(stored_name(option, input, "name = \"orders\"")?),
            "version" => number = Some(version(option, input)?),
            "accept" => accept = Some(value(option, input, "accept = \"1a2b3c4d\"")?),
            "needs_forgotten" => {
                needs_forgotten = value::<LitBool>(option, input, "needs_forgotten = false")?.value;
            }
            _ => {
                let enabled: LitBool = value(option, input, "checkpoint = false")?;
                has_checkpoints = enabled.value;
            }
        }
        Ok(())
    });
    if !attribute.has("name") {
        errors.on(
            &block.self_ty,
            "this projection has no name: write `#[projection(name = \"…\", version = \
             1)]`; checkpoints and status pages use it",
        );
    }
    let steps = steps(&block, FOLD, &mut errors);
    super::index::remove_attributes(&mut block);
    if !block.generics.params.is_empty() {
        return quote!(#block #errors);
    }

    let root = attribute.root();
    let name = or_default(&name, quote!(""));
    let number = or_default(&number, quote!(1));
    let state = &block.self_ty;
    let events = event_names(&root, &steps);
    let arms = arms(&steps, |method, arguments| quote!(Self::#method(self, #arguments)));
    let visits = visits(&root, &steps);
    let assertion = assertion(&root, &steps);
    let proof = proof_constants(&block, accept.as_ref());
    let checkpoint = has_checkpoints.then(|| checkpoint(&root, state));
    quote! {
        #block
        #errors
        #assertion
        impl #root::read_models::Projection for #state {
            const NAME: &'static str = #name;
            const VERSION: u32 = #number;
            #proof
            const NEEDS_FORGOTTEN: bool = #needs_forgotten;
            #events
            fn fold(
                &mut self,
                event: &#root::RecordedEvent,
            ) -> ::core::result::Result<(), #root::FoldError> {
                // Other events are ignored.
                #arms
                ::core::result::Result::Ok(())
            }
            #visits
            #checkpoint
        }
    }
}

/// Generates the methods for checkpoints. All use the span of the state's type, so that a missing serde trait is
/// reported there, and only once.
fn checkpoint(root: &TokenStream, state: &Type) -> TokenStream {
    let digest = super::debug_digest(root);
    quote! {
        const DEBUG_DIGEST: ::core::option::Option<#root::__private::DebugDigest> = #digest;
        const STATE_DIGEST: ::core::option::Option<fn(&[u8]) -> u64> =
            ::core::option::Option::Some(<#root::MessagePack as #root::formats::Format>::digest);
        fn save(
            &self,
        ) -> ::core::result::Result<
            ::core::option::Option<::std::vec::Vec<u8>>,
            #root::formats::EncodeError,
        > {
            let bytes =
                <#state as #root::__private::Checkpointed>::save_as::<#root::MessagePack>(self)?;
            ::core::result::Result::Ok(::core::option::Option::Some(bytes))
        }
        fn restore(
            bytes: &[u8],
        ) -> ::core::result::Result<::core::option::Option<Self>, #root::formats::DecodeError> {
            let state =
                <#state as #root::__private::Checkpointed>::restore_as::<#root::MessagePack>(bytes)?;
            ::core::result::Result::Ok(::core::option::Option::Some(state))
        }
        fn loss_in(bytes: &[u8]) -> ::core::option::Option<#root::__private::Loss> {
            <#state as #root::__private::Checkpointed>::loss_as::<#root::MessagePack>(bytes)
        }
        fn streaming_steps() -> ::core::option::Option<#root::__private::Streaming<Self>> {
            <#state as #root::__private::Checkpointed>::streaming_as::<#root::MessagePack>()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn a_projection_lists_and_folds_its_events() {
        let written = expand(
            quote!(name = "orders", version = 2),
            quote! {
                impl Book {
                    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {}
                    #[cfg(feature = "cancel")]
                    fn cancelled(&mut self, event: &OrderCancelled) {}
                }
            },
        );
        let proof = proof_constants(
            &syn::parse_quote!(impl Book {
                fn one(_: &OrderCreated) {}
                fn other(_: &events::OrderCancelled) {}
            }),
            None,
        );
        let expected = quote! {
            impl Book {
                fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {}
                #[cfg(feature = "cancel")]
                fn cancelled(&mut self, event: &OrderCancelled) {}
            }
            const _: () = {
                const fn recorded_name<Event: ::catga::StreamEvent>() -> &'static str {
                    <Event as ::catga::Message>::NAME
                }
                ::catga::__private::check_folded_names(&[
                    recorded_name::<OrderCreated>(),
                    #[cfg(feature = "cancel")]
                    recorded_name::<OrderCancelled>()
                ]);
            };
            impl ::catga::read_models::Projection for Book {
                const NAME: &'static str = "orders";
                const VERSION: u32 = 2;
                #proof
                const NEEDS_FORGOTTEN: bool = true;
                const EVENTS: &'static [&'static str] = {
                    const NAMES: &[&[&str]] = &[
                        <OrderCreated as ::catga::Event>::NAMES,
                        #[cfg(feature = "cancel")]
                        <OrderCancelled as ::catga::Event>::NAMES
                    ];
                    &::catga::__private::join_names::<{ ::catga::__private::count_names(NAMES) }>(
                        NAMES
                    )
                };
                fn fold(
                    &mut self,
                    event: &::catga::RecordedEvent,
                ) -> ::core::result::Result<(), ::catga::FoldError> {
                    if event.is::<OrderCreated>() {
                        Self::created(self, &event.decode::<OrderCreated>()?, &event.meta);
                    }
                    #[cfg(feature = "cancel")]
                    if event.is::<OrderCancelled>() {
                        Self::cancelled(self, &event.decode::<OrderCancelled>()?);
                    }
                    ::core::result::Result::Ok(())
                }
                fn visit_events(visitor: &mut impl ::catga::plumbing::EventVisitor) {
                    visitor.visit::<OrderCreated>(::catga::plumbing::StreamPlace::Any);
                    #[cfg(feature = "cancel")]
                    visitor.visit::<OrderCancelled>(::catga::plumbing::StreamPlace::Any);
                }
                const DEBUG_DIGEST: ::core::option::Option<::catga::__private::DebugDigest> = {
                    use ::catga::__private::NotDebug as _;
                    ::catga::__private::DebugOf::<Self>::DIGEST
                };
                const STATE_DIGEST: ::core::option::Option<fn(&[u8]) -> u64> =
                    ::core::option::Option::Some(<::catga::MessagePack as ::catga::formats::Format>::digest);
                fn save(
                    &self,
                ) -> ::core::result::Result<
                    ::core::option::Option<::std::vec::Vec<u8>>,
                    ::catga::formats::EncodeError,
                > {
                    let bytes =
                        <Book as ::catga::__private::Checkpointed>::save_as::<::catga::MessagePack>(self)?;
                    ::core::result::Result::Ok(::core::option::Option::Some(bytes))
                }
                fn restore(
                    bytes: &[u8],
                ) -> ::core::result::Result<::core::option::Option<Self>, ::catga::formats::DecodeError>
                {
                    let state =
                        <Book as ::catga::__private::Checkpointed>::restore_as::<::catga::MessagePack>(bytes)?;
                    ::core::result::Result::Ok(::core::option::Option::Some(state))
                }
                fn loss_in(bytes: &[u8]) -> ::core::option::Option<::catga::__private::Loss> {
                    <Book as ::catga::__private::Checkpointed>::loss_as::<::catga::MessagePack>(bytes)
                }
                fn streaming_steps() -> ::core::option::Option<::catga::__private::Streaming<Self>> {
                    <Book as ::catga::__private::Checkpointed>::streaming_as::<::catga::MessagePack>()
                }
            }
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn without_checkpoints_the_type_needs_no_serde_traits() {
        let block = quote! { impl Book { fn created(&mut self, event: &OrderCreated) {} } };
        let with = expand(quote!(name = "orders", checkpoint = true), block.clone());
        let without = expand(quote!(name = "orders", checkpoint = false), block.clone());
        assert_eq!(with.to_string(), expand(quote!(name = "orders"), block.clone()).to_string());
        assert!(with.to_string().contains("fn save"));
        assert!(!without.to_string().contains("fn save"), "{without}");
        assert!(!without.to_string().contains("fn restore"), "{without}");
        let wrong = expand(quote!(name = "orders", checkpoint = "no"), block);
        assert_eq!(messages(&wrong), ["write `checkpoint = false`"]);
    }

    #[test]
    fn a_projection_has_no_constructor() {
        let written = expand(
            quote!(name = "orders"),
            quote! { impl Book { fn created(event: &OrderCreated) -> Self { Self } } },
        );
        let found = messages(&written);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("take `&mut self` first"), "{found:?}");
    }

    #[test]
    fn a_projection_needs_an_impl_block() {
        let written = expand(quote!(name = "orders"), quote! { struct Book; });
        assert_eq!(
            messages(&written)[0].split(':').next(),
            Some("`#[projection]` belongs on an impl block")
        );
        assert!(written.to_string().starts_with("struct Book ;"));
    }
}
