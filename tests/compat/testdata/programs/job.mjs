// Serves the method job, and prints a line for each run.

import { App } from '@starlingmesh/client';

const app = new App();
app.handle('job', () => console.log('ran'), { applications: 'one' });
await app.start();
console.log('serving');
