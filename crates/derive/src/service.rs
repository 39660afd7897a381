//! `#[service]`.

mod handler;
mod methods;
mod outline;
mod part;
mod settings;
mod shared_options;
mod signature;
mod subscriber;

use proc_macro2::{Ident, Span, TokenStream};
use quote::quote;
use syn::{Generics, Path, Type};

use crate::syntax::block;
use crate::syntax::errors::Errors;
use crate::syntax::spans::relocated;

use handler::Handler;
use methods::methods;
use settings::ServiceSettings;
use subscriber::Subscriber;

/// The parts of the `#[service]` impl block that code generation for its methods needs.
struct Block {
    /// The root of all generated paths.
    root: TokenStream,
    /// The type of the service.
    service: Type,
    /// The name of that type, without path and parameters.
    name: Ident,
    generics: Generics,
    /// The braces of the block, with all between them.
    braces: Span,
}

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = match block::parse("service", item) {
        Ok(item) => item,
        Err(tokens) => return tokens,
    };
    let mut errors = Errors::default();
    let (settings, root) = ServiceSettings::read(options, &mut errors);
    let Some(name) = block::self_name(&item, &mut errors) else {
        return quote!(#item #errors);
    };
    let service = (*item.self_ty).clone();
    let braces = item.brace_token.span.join();
    let block = Block { root, service, name, generics: item.generics.clone(), braces };
    let (handlers, subscribers) = methods(&block, &mut item, &mut errors);

    let handles = handlers.iter().map(|handler| handler.implementation(&block));
    let wiring = match &settings {
        ServiceSettings::Part => part::implementation(&block, &handlers, &subscribers),
        ServiceSettings::Whole { parts, contracts } => {
            whole(&block, parts, contracts, &handlers, &subscribers)
        }
    };
    quote! {
        #item
        #errors
        #(#handles)*
        #wiring
    }
}

/// Generates `Contract` and `Service`, and the impls for the parts.
fn whole(
    block: &Block,
    parts: &[Path],
    contracts: &[Path],
    handlers: &[Handler],
    subscribers: &[Subscriber],
) -> TokenStream {
    let Block { root, service, name, generics, .. } = block;
    let (impl_generics, _, where_clause) = generics.split_for_impl();
    let text = name.to_string();
    let parts: Vec<_> = parts.iter().map(|module| part::in_module(block, module)).collect();
    let messages = handlers.iter().map(Handler::message_of_contract);
    let registrations = handlers.iter().map(Handler::registration);
    let subscriptions = subscribers.iter().map(|one| one.registration(block));
    let asserted = contracts.iter().map(|contract| {
        let assertion = relocated(quote!(::is_implemented_by), contract);
        quote!(#contract #assertion::<#service>();)
    });
    quote! {
        #(impl #impl_generics #parts for #service #where_clause {})*
        impl #impl_generics #root::plumbing::Contract for #service #where_clause {
            const NAME: &'static str = #text;
            fn messages(list: &mut #root::plumbing::ContractList) {
                let _ = &list;
                #(#messages)*
                #(<Self as #parts>::messages(list);)*
            }
        }
        impl #impl_generics #root::plumbing::Service for #service #where_clause {
            const NAME: &'static str = #text;
            fn register<Registrar: #root::plumbing::Registrar<Self>>(registrar: &mut Registrar) {
                let _ = &registrar;
                #(#asserted)*
                #(#registrations)*
                #(#subscriptions)*
                #(<Self as #parts>::register(registrar);)*
            }
        }
    }
}

#[cfg(test)]
mod tests;
