#!/usr/bin/env node
// Entry point of `npx sidelane`.
import { command } from './command.js';

void command(process.argv.slice(2), {
  env: process.env,
  say: (text) => void process.stdout.write(text),
  complain: (text) => void process.stderr.write(text),
}).then((code) => (process.exitCode = code));
