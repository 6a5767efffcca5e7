// @ts-nocheck: the packages are in the user's cache directory, which lint.sh passes in NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

const browserScripts = ["**/assets/**/*.{js,mjs}"];

module.exports = [
  js.configs.recommended,
  { ignores: browserScripts, languageOptions: { globals: globals.node } },
  { files: browserScripts, languageOptions: { globals: globals.browser } },
  { files: ["**/assets/**/*.js"], languageOptions: { sourceType: "script" } },
];
