/** The bundler collects the style sheets that the code imports. */
declare module "*.css";
