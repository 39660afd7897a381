//! `#[aggregate]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{LitStr, Type};

use crate::fold::{FoldKind, FoldMethod, assertion, index, steps, visits};
use crate::syntax::block;
use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, or_default, seconds, stored_name};
use crate::syntax::spans::located;

const FOLD: FoldKind =
    FoldKind { attribute: "aggregate", can_construct: true, returns_rows: false };

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut block = match block::parse(FOLD.attribute, item) {
        Ok(block) => block,
        Err(tokens) => return tokens,
    };
    let mut errors = Errors::default();
    let mut name: Option<LitStr> = None;
    let mut ended = None;
    let mut snapshots = None;
    let mut attribute = Options::new(FOLD.attribute, &["name", "ended", "snapshots"]);
    attribute.read(options, &mut errors, |option, input| {
        match option.to_string().as_str() {
            "name" => name = Some(stored_name(option, input, "name = \"order\"")?),
            "ended" => ended = Some(seconds(option, input)?),
            _ => snapshots = Some(option.span()),
        }
        Ok(())
    });
    if !attribute.has("name") {
        errors.on(
            &block.self_ty,
            "this aggregate has no name: write `#[aggregate(name = \"…\")]`; its streams \
             are stored under it",
        );
    }
    let (indexes, fold_block) = index::take(&mut block, &mut errors);
    let steps = steps(&fold_block, FOLD, &mut errors);
    if !block.generics.params.is_empty() {
        return quote!(#block #errors);
    }

    let root = attribute.root();
    let category = or_default(&name, quote!(""));
    let state = &block.self_ty;
    let has_constructor = steps.iter().any(|step| step.constructs);
    let folds = steps.iter().map(|step| folds(&root, state, step, has_constructor));
    let arms = steps.iter().map(|step| {
        let FoldMethod { event, cfgs, .. } = step;
        quote! {
            #(#cfgs)*
            if event.has_name_of::<#event>() {
                let read = event.decode::<#event>()?;
                let next =
                    <Self as #root::plumbing::Folds<#event>>::fold_event(state, &read, &event.meta)?;
                state = ::core::option::Option::Some(next);
                is_folded = true;
            }
        }
    });
    // A past schema may be upcast to several events, which are folded in the order of their methods.
    let (state_argument, fold) = if steps.is_empty() {
        (quote!(_state), quote!(::core::result::Result::Err(#root::FoldError::unknown(event))))
    } else {
        (
            quote!(mut state),
            quote! {
                let mut is_folded = false;
                #(#arms)*
                match state {
                    ::core::option::Option::Some(state) if is_folded => {
                        ::core::result::Result::Ok(state)
                    }
                    _ => ::core::result::Result::Err(#root::FoldError::unknown(event)),
                }
            },
        )
    };
    let place_of = has_constructor.then(|| place_of(&root, &steps));
    // An aggregate without methods only names streams, which may have any event.
    let may_fold = (!steps.is_empty()).then(|| {
        quote! {
            fn may_fold(event: &str) -> bool {
                #root::plumbing::StreamPlace::of_other_name::<Self>(event).is_some()
            }
        }
    });
    let visits = visits(&root, &steps);
    let assertion = assertion(&root, &steps);
    let uses_meta = steps.iter().any(|step| step.meta.is_some());
    let forget_after = ended.map(|seconds| {
        quote! {
            const FORGET_AFTER: ::core::option::Option<::core::time::Duration> =
                ::core::option::Option::Some(::core::time::Duration::from_secs(#seconds));
        }
    });
    let snapshots = snapshots.map(|span| {
        // The span makes missing derives of serde point at the option.
        let codec = quote_spanned!(span=> of::<Self, #root::MessagePack>());
        let comparisons = super::comparisons(&root);
        quote! {
            const SNAPSHOTS: ::core::option::Option<#root::plumbing::SnapshotCodec> =
                ::core::option::Option::Some(#root::plumbing::SnapshotCodec::#codec.compared_by(#comparisons));
        }
    });
    let index_constants = index::constants(&root, state, &indexes);
    let indexing = index::indexing(&root, &category, &fold_block, &indexes);
    let index_check = indexing.is_some().then(|| {
        quote! {
            const INDEX_CHECK: ::core::option::Option<#root::__private::IndexCheck> =
                ::core::option::Option::Some(#root::__private::IndexCheck::of::<Self>());
        }
    });
    quote! {
        #block
        #errors
        #assertion
        #index_constants
        impl #root::Stream for #state {
            const CATEGORY: &'static str = #category;
            #index_check
            #place_of
            #may_fold
            fn check_key(
                key: &dyn #root::aggregates::StreamKey,
                stream: &#root::aggregates::StreamName,
            ) -> ::core::result::Result<(), #root::Fault> {
                #root::__private::check_key::<Self>(key, stream)
            }
        }
        #(#folds)*
        impl #root::aggregates::Aggregate for #state {
            const USES_META: bool = #uses_meta;
            #forget_after
            #snapshots
            #indexing

            fn fold(
                #state_argument: ::core::option::Option<Self>,
                event: &#root::RecordedEvent,
            ) -> ::core::result::Result<Self, #root::FoldError> {
                #fold
            }

            #visits
        }
        #root::__private::inventory::submit!(#root::__private::AggregateLink::of::<#state>());
    }
}

/// Generates `Stream::place_of` for an aggregate with a constructor.
fn place_of(root: &TokenStream, steps: &[FoldMethod]) -> TokenStream {
    let arms = steps.iter().map(|FoldMethod { event, cfgs, constructs, .. }| {
        let place = if *constructs { quote!(First) } else { quote!(Later) };
        quote! {
            #(#cfgs)*
            if event == <#event as #root::Message>::NAME {
                return ::core::option::Option::Some(#root::plumbing::StreamPlace::#place);
            }
        }
    });
    quote! {
        #[inline]
        fn place_of(event: &str) -> ::core::option::Option<#root::plumbing::StreamPlace> {
            #(#arms)*
            #root::plumbing::StreamPlace::of_other_name::<Self>(event)
        }
    }
}

/// Generates `impl Folds` for one method.
fn folds(
    root: &TokenStream,
    state: &Type,
    step: &FoldMethod,
    has_constructor: bool,
) -> TokenStream {
    let FoldMethod { method, event, meta, constructs, cfgs } = step;
    let meta_argument = meta.as_ref().map(|ty| quote_spanned!(located(ty.span())=> , meta));
    let body = if *constructs {
        quote! {
            match state {
                ::core::option::Option::None => {
                    ::core::result::Result::Ok(Self::#method(event #meta_argument))
                }
                ::core::option::Option::Some(_) => ::core::result::Result::Err(
                    #root::FoldError::not_again(<#event as #root::Message>::NAME, meta),
                ),
            }
        }
    } else {
        let start = if has_constructor {
            quote! {
                let ::core::option::Option::Some(mut state) = state else {
                    return ::core::result::Result::Err(
                        #root::FoldError::not_first(<#event as #root::Message>::NAME, meta),
                    );
                };
            }
        } else {
            // The span makes a missing `Default` point at the aggregate.
            let or_default = quote_spanned!(state.span()=> unwrap_or_default());
            quote! { let mut state: Self = state.#or_default; }
        };
        quote! {
            #start
            Self::#method(&mut state, event #meta_argument);
            ::core::result::Result::Ok(state)
        }
    };
    let meta =
        if meta.is_some() || *constructs || has_constructor { quote!(meta) } else { quote!(_meta) };
    quote! {
        #(#cfgs)*
        impl #root::plumbing::Folds<#event> for #state {
            fn fold_event(
                state: ::core::option::Option<Self>,
                event: &#event,
                #meta: &#root::EventMeta,
            ) -> ::core::result::Result<Self, #root::FoldError> {
                #body
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn without_a_constructor_the_state_starts_from_its_default() {
        let written = expand(
            quote!(name = "order"),
            quote! {
                impl Order {
                    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {}
                }
            },
        );
        let expected = quote! {
            impl Order {
                fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {}
            }
            const _: () = {
                const fn recorded_name<Event: ::catga::StreamEvent>() -> &'static str {
                    <Event as ::catga::Message>::NAME
                }
                ::catga::__private::check_folded_names(&[recorded_name::<OrderCreated>()]);
            };
            impl ::catga::Stream for Order {
                const CATEGORY: &'static str = "order";
                fn may_fold(event: &str) -> bool {
                    ::catga::plumbing::StreamPlace::of_other_name::<Self>(event).is_some()
                }
                fn check_key(
                    key: &dyn ::catga::aggregates::StreamKey,
                    stream: &::catga::aggregates::StreamName,
                ) -> ::core::result::Result<(), ::catga::Fault> {
                    ::catga::__private::check_key::<Self>(key, stream)
                }
            }
            impl ::catga::plumbing::Folds<OrderCreated> for Order {
                fn fold_event(
                    state: ::core::option::Option<Self>,
                    event: &OrderCreated,
                    meta: &::catga::EventMeta,
                ) -> ::core::result::Result<Self, ::catga::FoldError> {
                    let mut state: Self = state.unwrap_or_default();
                    Self::created(&mut state, event, meta);
                    ::core::result::Result::Ok(state)
                }
            }
            impl ::catga::aggregates::Aggregate for Order {
                const USES_META: bool = true;

                fn fold(
                    mut state: ::core::option::Option<Self>,
                    event: &::catga::RecordedEvent,
                ) -> ::core::result::Result<Self, ::catga::FoldError> {
                    let mut is_folded = false;
                    if event.has_name_of::<OrderCreated>() {
                        let read = event.decode::<OrderCreated>()?;
                        let next = <Self as ::catga::plumbing::Folds<OrderCreated>>::fold_event(
                            state,
                            &read,
                            &event.meta
                        )?;
                        state = ::core::option::Option::Some(next);
                        is_folded = true;
                    }
                    match state {
                        ::core::option::Option::Some(state) if is_folded => {
                            ::core::result::Result::Ok(state)
                        }
                        _ => ::core::result::Result::Err(::catga::FoldError::unknown(event)),
                    }
                }

                fn visit_events(visitor: &mut impl ::catga::plumbing::EventVisitor) {
                    visitor.visit::<OrderCreated>(::catga::plumbing::StreamPlace::Any);
                }
            }
            ::catga::__private::inventory::submit!(::catga::__private::AggregateLink::of::<Order>());
        };
        let plain = |tokens: TokenStream| tokens.to_string().replace(['{', '}', ' ', ','], "");
        assert_eq!(plain(written), plain(expected));
    }

    #[test]
    fn with_a_constructor_other_events_cannot_be_first() {
        let written = expand(
            quote!(name = "order"),
            quote! {
                impl Order {
                    fn created(event: &OrderCreated) -> Self { Self }
                    fn cancelled(&mut self, event: &OrderCancelled) {}
                }
            },
        );
        let written = written.to_string();
        assert!(written.contains("FoldError :: not_again (< OrderCreated"));
        assert!(written.contains("FoldError :: not_first (< OrderCancelled"));
        let place = ":: catga :: plumbing :: StreamPlace";
        assert!(written.contains(&format!("visit :: < OrderCreated > ({place} :: First)")));
        assert!(written.contains(&format!("visit :: < OrderCancelled > ({place} :: Later)")));
        assert!(!written.contains("unwrap_or_default") && !written.contains("compile_error"));
    }

    #[test]
    fn the_time_of_ended_is_a_whole_number_with_a_unit() {
        let with = |time: &str| expand(quote!(name = "cart", ended = #time), quote!(impl Cart {}));
        for (time, seconds) in [("0s", 0), ("90m", 5_400), ("2h", 7_200), ("30d", 2_592_000)] {
            assert!(
                with(time).to_string().contains(&format!("from_secs ({seconds}u64)")),
                "{time}"
            );
        }
        for time in ["", "30", "d", "1.5h", "-1d", "+1d", "1y", "30 d", "36501d", "1ö"] {
            assert!(messages(&with(time))[0].contains("ended = "), "{time}");
        }
    }

    #[test]
    fn all_errors_are_reported_and_the_block_is_kept() {
        let written = expand(
            quote!(),
            quote! {
                impl Order {
                    fn total(&self) -> u32 { 0 }
                    fn created(&mut self, event: OrderCreated) {}
                    async fn paid(&mut self, event: &OrderPaid) {}
                    fn sent(&self, event: &OrderSent) {}
                    fn lost(&mut self, event: &OrderLost) -> Result<(), ()> { Ok(()) }
                    fn made(event: &OrderMade) {}
                    fn open(&mut self, event: &OrderOpened, meta: EventMeta) {}
                    fn any<E>(&mut self, event: &E) {}
                    fn closed(&mut self, event: &OrderClosed) {}
                    fn shut(&mut self, event: &OrderClosed) {}
                }
            },
        );
        let found = messages(&written);
        let expected = [
            "no name",
            "move `total` to an ordinary `impl Order` block",
            "take `event: &SomeEvent`",
            "leave out `async`",
            "take `&mut self`",
            "a fold cannot refuse it",
            "return `Self`, or take `&mut self`",
            "`meta: &EventMeta`",
            "cannot be generic",
            "`closed` and `shut` both fold this event",
        ];
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.contains(expected), "{found}");
        }
        assert!(written.to_string().starts_with("impl Order"));
    }
}
