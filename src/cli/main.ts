#!/usr/bin/env node
// Entry point of `npx sidelane`.
import { runCli } from './run_cli.js';

void runCli(process.argv.slice(2), {
  env: process.env,
  print: (text) => void process.stdout.write(text),
  printError: (text) => void process.stderr.write(text),
}).then((code) => (process.exitCode = code));
