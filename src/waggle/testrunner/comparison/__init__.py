"""Compare candidates that pass the tests.

contenders           lists the pairs of candidates that remain to be compared
cross_tests          runs the tests that one candidate changed on another's code
agreement            measures how far the source changes of two candidates agree
call_sources         chooses the files that are searched for calls
differential         finds an input on which tied candidates disagree
"""
