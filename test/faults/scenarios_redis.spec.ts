import { testScenarios } from './define_scenario_tests.js';

testScenarios('redis');
