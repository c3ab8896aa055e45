/** Installs the Python and npm packages of the client tests ahead of time. Otherwise the tests install them. */
import { installNodePackages, requirePythonProgram } from './installed.ts';

requirePythonProgram('python');
installNodePackages();
