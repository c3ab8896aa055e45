/** The object model has no rule flags. Instead, each mutant has a stored case that fails with it (README.md). */
import { MUTANTS } from '../../../scripts/mutation/object-model.mutants.ts';
import { runS3Simulation } from '../harness/s3/s3-run.ts';
import { testMutantCases } from './component-case.ts';

testMutantCases('s3', MUTANTS, import.meta.filename, runS3Simulation);
