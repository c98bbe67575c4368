// The types of the package that the build of the static site unpacks here.
export * from "@bjorn3/browser_wasi_shim";
