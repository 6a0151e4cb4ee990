import { testScenarios } from './scenario_tests.js';

testScenarios('cluster');
