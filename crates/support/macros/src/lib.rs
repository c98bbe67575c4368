//! The attributes `#[schism::test]` and `#[schism_openraft::test]`.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.

use proc_macro::TokenStream;
use proc_macro2::TokenStream as Tokens;
use quote::{quote, quote_spanned};
use std::num::NonZeroU32;
use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned;
use syn::{
    Error, Expr, FnArg, ItemFn, Lit, LitBool, LitInt, LitStr, MetaNameValue, ReturnType, Token, parse_macro_input,
};

/// The number of nodes in a scripted test that sets neither `nodes` nor `scenario`.
const DEFAULT_NODES: u16 = 3;
/// The number of conclusive cases in the test of an openraft application.
const DEFAULT_CASES: u32 = 300;
const BYTES_PER_MB: usize = 1_000_000;

/// Turns a function into a seeded fault-injection test.
///
/// A synchronous function returns the system under test: a new `Service`, a `SystemFile` or a node program.
/// The workload and faults are generated from a scenario.
///
/// An async function that takes a `Cluster` is a scripted test, which sends requests and injects
/// faults itself.
///
/// # Arguments
///
/// * `scenario = "..."`: a built-in scenario, or a file relative to the package root. Defaults to `"service"`, which
///   suits most services. A scripted test has no default, and uses only the scenario's sites, latencies and timing.
/// * `nodes = 3`: the number of nodes in a scripted test that has no scenario.
/// * `service = Log::new(3)`: the expression that creates the service of a scripted test. Defaults to
///   `Default::default()`.
/// * `seeds = 20`: the number of seeds to run, unless overridden by `SCHISM_SEEDS`.
/// * `isolation = "thread"`: runs all seeds in the test process. This is only correct if every task is started with
///   `Host::spawn`. Defaults to `"process"`.
/// * `inconclusive = "allow"`: passes regardless of inconclusive seeds. `inconclusive = 0.1` allows up to 10% of the
///   seeds to be inconclusive for any reason. By default, the rule of `schism sweep` applies.
/// * `nemesis = "faults = 4, max_ms = 2000, ranges = { drift_ppm = 200 }"`: overrides fields of the scenario's nemesis.
/// * `check_steps = 5_000_000` and `check_memory_mb = 536`: limit the cost of checking one key in one run.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let arguments = parse_macro_input!(arguments as Arguments);
    let function = parse_macro_input!(item as ItemFn);
    expand(&arguments, &function)
        .unwrap_or_else(Error::into_compile_error)
        .into()
}

/// Turns a function that returns a `schism_openraft::Application` into a property test. It is called once for each run.
///
/// # Arguments
///
/// * `cases = 300`: the number of conclusive cases to generate, unless overridden by `PROPTEST_CASES`.
/// * `threads = true`: runs the storage of each node in a simulated process, in which it may start threads, block and call
///   C code. That process calls the function too. This needs the feature `threads`.
#[proc_macro_attribute]
pub fn openraft_test(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut cases = DEFAULT_CASES;
    let mut has_threads = false;
    let parser = syn::meta::parser(|argument| {
        if argument.path.is_ident("cases") {
            let number: LitInt = argument.value()?.parse()?;
            cases = number.base10_parse::<NonZeroU32>()?.get();
        } else if argument.path.is_ident("threads") {
            has_threads = argument.value()?.parse::<LitBool>()?.value;
        } else {
            return Err(argument.error("expected cases = 300 or threads = true"));
        }
        Ok(())
    });
    parse_macro_input!(arguments with parser);
    let function = parse_macro_input!(item as ItemFn);

    let factory = ItemFn {
        attrs: Vec::new(),
        ..function.clone()
    };
    let name = &function.sig.ident;
    let module = quote!(::schism_openraft::__private);
    let run_test = if has_threads {
        quote!(#module::run_test_with_threads!)
    } else {
        quote!(#module::run_test_in_process!)
    };
    let run_test = quote! {
        #factory
        #run_test(location, #cases, #name);
    };
    test_function(&function, &module, &run_test).into()
}

#[derive(Default)]
struct Arguments {
    scenario: Option<String>,
    /// The number of nodes. Like `service`, it is valid only for scripted tests.
    nodes: Option<LitInt>,
    service: Option<Expr>,
    check_steps: Option<u64>,
    check_memory_mb: Option<u32>,
    /// The fields of `TestSettings` that the arguments set.
    settings: Vec<Tokens>,
}

impl Parse for Arguments {
    fn parse(input: ParseStream<'_>) -> syn::Result<Arguments> {
        let mut arguments = Arguments::default();
        for argument in input.parse_terminated(MetaNameValue::parse, Token![,])? {
            arguments.add(argument)?;
        }
        if let Some(budget) = arguments.budget_setting() {
            arguments.settings.push(budget);
        }
        Ok(arguments)
    }
}

impl Arguments {
    /// Validates and stores one `name = value` argument of the attribute.
    fn add(&mut self, argument: MetaNameValue) -> syn::Result<()> {
        if argument.path.is_ident("service") {
            self.service = Some(argument.value);
            return Ok(());
        }

        let name = argument.path.get_ident().map(ToString::to_string).unwrap_or_default();
        match (name.as_str(), literal(&argument.value)?) {
            ("scenario", Lit::Str(text)) => self.scenario = Some(text.value()),
            ("nodes", Lit::Int(number)) => self.nodes = Some(number),
            ("seeds", Lit::Int(number)) => match number.base10_parse::<u64>()? {
                0 => return Err(Error::new_spanned(number, "a test needs at least one seed")),
                count => self.settings.push(quote!(seeds: #count)),
            },
            ("isolation", Lit::Str(text)) => {
                let isolation = parse_isolation(&text)?;
                self.settings.push(quote!(isolation: #isolation));
            }
            ("inconclusive", value) => {
                let percent = parse_inconclusive(&value)?;
                self.settings
                    .push(quote!(inconclusive_percent: ::core::option::Option::Some(#percent)));
            }
            ("nemesis", Lit::Str(text)) => self.settings.push(quote!(nemesis: #text)),
            ("check_steps", Lit::Int(number)) => self.check_steps = Some(number.base10_parse()?),
            ("check_memory_mb", Lit::Int(number)) => self.check_memory_mb = Some(number.base10_parse()?),
            _ => {
                let help = "expected scenario = \"...\", seeds = 20, isolation = \"process\", inconclusive = 0.1, \
                            nemesis = \"...\", check_steps = 5_000_000 or check_memory_mb = 512; async tests also \
                            accept nodes = 3 and service = Log::new()";
                return Err(Error::new_spanned(argument, help));
            }
        }
        Ok(())
    }

    /// Returns the `budget` field of `TestSettings`, if an argument changes it.
    fn budget_setting(&self) -> Option<Tokens> {
        if self.check_steps.is_none() && self.check_memory_mb.is_none() {
            return None;
        }

        let set_steps = self.check_steps.map(|steps| quote!(budget.steps = #steps;));
        let set_memory = self
            .check_memory_mb
            .map(|mb| quote!(budget.memory_bytes = #mb as usize * #BYTES_PER_MB;));
        Some(quote! {
            budget: {
                let mut budget = ::schism::__private::SearchBudget::default();
                #set_steps
                #set_memory
                budget
            }
        })
    }
}

fn parse_isolation(text: &LitStr) -> syn::Result<Tokens> {
    match text.value().as_str() {
        "process" => Ok(quote!(::schism::__private::Isolation::Process)),
        "thread" => Ok(quote!(::schism::__private::Isolation::Thread)),
        _ => Err(Error::new_spanned(text, "expected \"process\" or \"thread\"")),
    }
}

/// Parses the value of `inconclusive = ...` into a percentage.
fn parse_inconclusive(value: &Lit) -> syn::Result<u64> {
    let help = "expected \"allow\", or a fraction from 0.0 to 1.0";
    let fraction: f64 = match value {
        Lit::Str(text) if text.value() == "allow" => 1.0,
        Lit::Float(fraction) => fraction.base10_parse()?,
        _ => return Err(Error::new_spanned(value, help)),
    };
    if !(0.0..=1.0).contains(&fraction) {
        return Err(Error::new_spanned(value, help));
    }

    Ok((fraction * 100.0).round() as u64)
}

fn literal(value: &Expr) -> syn::Result<Lit> {
    match value {
        Expr::Lit(literal) => Ok(literal.lit.clone()),
        other => Err(Error::new_spanned(other, "expected a literal")),
    }
}

fn expand(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let run_test = if function.sig.asyncness.is_some() {
        expand_scripted(arguments, function)?
    } else {
        expand_generated(arguments, function)?
    };

    Ok(test_function(function, &quote!(::schism::__private), &run_test))
}

/// Generates the `#[test]` function. It defines `location`, of the `TestLocation` in `module`, to which `run_test` refers.
fn test_function(function: &ItemFn, module: &Tokens, run_test: &Tokens) -> Tokens {
    let name = &function.sig.ident;
    let name_string = name.to_string();
    let attributes = &function.attrs;
    let features = enabled_features();
    quote! {
        #(#attributes)*
        #[::core::prelude::v1::test]
        fn #name() {
            let location = #module::TestLocation {
                module: ::core::module_path!(),
                function: #name_string,
                package: ::core::env!("CARGO_PKG_NAME"),
                manifest_dir: ::core::env!("CARGO_MANIFEST_DIR"),
                file: ::core::file!(),
                features: &[#(#features),*],
            };
            #run_test
        }
    }
}

/// Returns the enabled features of the package that is being compiled. Cargo lists them only in the compiler's
/// arguments, as `--cfg feature="name"`, and a procedural macro runs in the compiler's process.
fn enabled_features() -> Vec<String> {
    let arguments = std::env::args_os().filter_map(|argument| argument.into_string().ok());
    arguments
        .filter_map(|argument| Some(argument.strip_prefix("feature=\"")?.strip_suffix('"')?.to_owned()))
        .collect()
}

/// Expands a scripted (async) test.
fn expand_scripted(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let signature = &function.sig;
    let cluster = match signature.inputs.first() {
        Some(FnArg::Typed(cluster)) if signature.inputs.len() == 1 => cluster,
        _ => {
            let help = "an async test must take exactly one argument: async fn name(cluster: Cluster<MyService>)";
            return Err(Error::new_spanned(signature, help));
        }
    };
    if arguments.scenario.is_some()
        && let Some(nodes) = &arguments.nodes
    {
        return Err(Error::new_spanned(
            nodes,
            "`nodes` cannot be combined with `scenario`, which defines the nodes",
        ));
    }

    let test_fn = ItemFn {
        attrs: Vec::new(),
        ..function.clone()
    };
    let factory = match &arguments.service {
        Some(service) => quote!(|| #service),
        // Report a missing `Default` implementation at the type of the argument.
        None => quote_spanned!(cluster.ty.span()=> ::core::default::Default::default),
    };
    let scenario = arguments.scenario.as_deref().unwrap_or_default();
    let nodes = match &arguments.nodes {
        Some(nodes) => nodes.base10_parse()?,
        None => DEFAULT_NODES,
    };
    let settings = &arguments.settings;
    let name = &signature.ident;

    Ok(quote! {
        #test_fn
        ::schism::__private::TestSettings {
            #(#settings,)*
            ..::schism::__private::TestSettings::new_scripted(location, #scenario, #nodes)
        }
        .run_scripted(#factory, #name);
    })
}

/// Expands a test whose function returns the system under test.
fn expand_generated(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let signature = &function.sig;
    if let Some(input) = signature.inputs.first() {
        return Err(Error::new_spanned(
            input,
            "the function must not take arguments; it creates a new service for each run",
        ));
    }
    if arguments.nodes.is_some() || arguments.service.is_some() {
        let help = "`nodes` and `service` require an async test: async fn name(cluster: Cluster<MyService>)";
        return Err(Error::new_spanned(signature, help));
    }
    let ReturnType::Type(_, service) = &signature.output else {
        return Err(Error::new_spanned(
            signature,
            "the function must return the service under test",
        ));
    };

    let scenario = arguments.scenario.as_deref().unwrap_or("service");
    let settings = &arguments.settings;
    let body = &function.block;
    Ok(quote! {
        fn service() -> #service #body
        ::schism::__private::TestSettings {
            #(#settings,)*
            ..::schism::__private::TestSettings::new(location, #scenario)
        }
        .run(service);
    })
}
